//! Exports our `getrandom` (see `src/machine.rs`), because libraries look it up by name at run time.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-link-arg-bins=-Wl,--export-dynamic-symbol=getrandom");
}
