//! Empty on purpose. A build that includes an example gives all libraries the features that the tests ask for.

fn main() {}
