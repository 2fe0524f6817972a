//! The configuration file of one node of a development cluster.

use std::path::Path;

use super::home::{Home, Site};
use crate::auth::token;
use crate::commands::config_template::{Auth, Console, Drain, Founder, Join, Listen, NodeFile};

/// Nodes of different development clusters are kept apart by their ports.
pub(super) const CLUSTER_ID: &str = "meridian-dev";

/// Whoever tries it out need not wait for long.
const DRAIN_WINDOW_MS: u64 = 3_000;

/// What the node at `site` is told: as a founder who the others are, otherwise whom to ask and with which token. The
/// operator's token is not in it.
pub(super) fn text(home: &Home, site: &Site, data_dir: &Path) -> Result<String, toml::ser::Error> {
    let founders = home.founders();
    let is_founder = founders.iter().any(|founder| founder.node_id == site.node_id);
    let seeds = founders.iter().map(|founder| founder.listen.peer.to_string());
    let entry = |founder: &Site| Founder {
        node_id: founder.node_id,
        region: founder.region.to_string(),
        zone: founder.zone.to_owned(),
        peer: founder.listen.peer.to_string(),
        grpc: founder.listen.grpc.to_string(),
    };
    let (tls, peer_tls) = home.certificates().map(|made| made.of_node(site.node_id)).unzip();
    toml::to_string(&NodeFile {
        cluster_id: CLUSTER_ID.to_owned(),
        node_id: site.node_id,
        region: site.region.to_string(),
        zone: site.zone.to_owned(),
        role: Some(if is_founder { "voter" } else { "learner" }),
        data_dir: data_dir.to_owned(),
        insecure: home.certificates().is_none(),
        listen: Listen {
            grpc: site.listen.grpc,
            peer: site.listen.peer,
            http: site.listen.http,
            admin: site.listen.admin,
        },
        auth: Auth { operator_token_sha256: vec![token::hash(home.operator_token())] },
        console: Some(Console { open: true }),
        tls,
        peer_tls,
        raft: None,
        join: Join {
            seeds: seeds.filter(|_| !is_founder).collect(),
            token: (!is_founder).then(|| home.join_token()),
            token_sha256: vec![token::hash(&home.join_token())],
        },
        drain: Some(Drain { window_ms: DRAIN_WINDOW_MS }),
        founders: founders.iter().filter(|_| is_founder).map(entry).collect(),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::path::PathBuf;

    use sha2::{Digest as _, Sha256};

    use super::super::home::Wanted;
    use super::super::tls::Encryption;
    use super::*;
    use crate::config::{self, Clients, Config, Role, Sources};

    fn home(encryption: Encryption) -> Home {
        let wanted = Wanted {
            regions: Some("us-east,eu-west,ap-south,edge".parse().unwrap()),
            base_port: Some(7400),
            encryption: Some(encryption),
        };
        Home::open(None, wanted).unwrap()
    }

    /// As a node reads it.
    fn read(home: &Home, site: &Site) -> Config {
        let text = text(home, site, Path::new("/data/here")).unwrap();
        assert!(!text.contains(home.operator_token()), "the operator's token is in the file");
        let path: PathBuf = home.config_file(&site.region);
        std::fs::write(&path, text).unwrap();
        let sources = Sources { file: path, environment: Vec::new(), flags: Vec::new() };
        config::load(sources).unwrap().config
    }

    #[test]
    fn a_founder_is_told_who_it_is_and_who_the_others_are() {
        let home = home(Encryption::None);
        let config = read(&home, &home.sites()[1]);
        assert_eq!((config.node_id, config.region.as_str(), config.role), (2, "eu-west", Role::Voter));
        assert_eq!(config.data_dir, Path::new("/data/here"));
        assert_eq!(config.listen.admin.to_string(), "127.0.0.1:7413");
        let peers: Vec<_> =
            config.founders.iter().map(|(id, founder)| (*id, founder.peer.to_string())).collect();
        let peer = |id: u64, address: &str| (id, address.to_owned());
        assert_eq!(peers, [peer(1, "127.0.0.1:7401"), peer(2, "127.0.0.1:7411"), peer(3, "127.0.0.1:7421")]);
        assert!(config.join.token.is_none() && config.join.token_sha256.len() == 1);
    }

    #[test]
    fn any_other_is_told_whom_to_ask_and_how_to_be_let_in() {
        let home = home(Encryption::None);
        for site in [home.sites().remove(3), home.spare_site()] {
            let config = read(&home, &site);
            assert_eq!((config.node_id, config.role), (site.node_id, Role::Learner));
            assert!(config.founders.is_empty());
            assert_eq!(config.join.seeds.len(), 3);
            let token = config.join.token.unwrap();
            assert_eq!(token.expose(), home.join_token());
            assert_eq!(config.join.token_sha256, [<[u8; 32]>::from(Sha256::digest(token.expose()))]);
        }
    }

    #[test]
    fn each_node_has_its_own_certificates_if_there_are_any() {
        let told = |encryption| {
            let home = home(encryption);
            let config = read(&home, &home.spare_site());
            (config.insecure, config.tls.map(|tls| tls.clients), config.peer_tls.is_some())
        };
        assert_eq!(told(Encryption::None), (true, None, false));
        assert_eq!(told(Encryption::Server), (false, Some(Clients::Unasked), true));
        assert!(matches!(told(Encryption::Mutual), (false, Some(Clients::Required(_)), true)));
    }
}
