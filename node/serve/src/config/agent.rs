//! The configuration of an agent: the serving settings of an edge. Flags name its upstream, as for commands.

use std::path::Path;

use super::reader::Reader;
use super::{Config, ConfigError, EventRelay, Loaded, Sources, edge, rules};

pub fn load(sources: Sources) -> Result<Loaded, ConfigError> {
    super::load_as(sources, read, |reader, config| {
        let mut warnings = rules::certificates(reader, config);
        if config.insecure {
            warnings
                .push("insecure = true: the key and the config may cross the network unencrypted".to_owned());
        }
        warnings
    })
}

fn read(reader: &mut Reader, directory: &Path) -> Option<Config> {
    let mut root = reader.root();
    let serving = edge::read_serving(&mut root, directory);
    let region = root.or("region", serving.region.clone());
    let data_dir = root.required("data_dir");
    let event_relays = EventRelay::read(&mut root.table("events"), directory);
    drop(root);

    edge::check_listeners(reader, &serving);
    Some(Config { region, data_dir: data_dir?, event_relays, ..serving })
}
