//! The TUN device of a host.

use std::net::Ipv4Addr;

use anyhow::Context as _;
use tokio_tun::Tun;

use crate::tool;

const DEVICE: &str = "wan0";

/// The usual MTU between regions.
pub(super) const PACKET_BYTES: u16 = 1_500;

/// The further addresses of all hosts. A scenario has fewer than the 128 hosts that fit.
const CROWDS: &str = "10.128.0.0/9";
const FIRST_CROWD: u8 = 128;

/// In a new namespace, Linux gives the end that dials a port from here on.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

const TCP: u8 = 6;

/// The range is visible only inside the namespaces.
pub(super) fn address(host: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, host)
}

/// Returns the further addresses of a host, from which one program can act as many clients.
pub(super) fn crowd(address: Ipv4Addr) -> String {
    format!("10.{}.0.0/16", FIRST_CROWD + address.octets()[3])
}

/// Returns the number of the destination's host, if the packet is IPv4 for this network.
pub(super) fn destination(packet: &[u8]) -> Option<u8> {
    let is_ipv4 = packet.first()? >> 4 == 4;
    match packet.get(16..20)? {
        [10, 77, 0, host] if is_ipv4 => Some(*host),
        [10, crowd, _, _] if is_ipv4 => crowd.checked_sub(FIRST_CROWD),
        _ => None,
    }
}

/// Whether an IPv4 packet goes to the end of a TCP connection that accepts it.
pub(super) fn is_for_listener(packet: &[u8]) -> bool {
    let header_bytes = packet.first().map_or(0, |first| usize::from(first & 0x0f) * 4);
    let port = packet.get(header_bytes + 2..).and_then(<[u8]>::first_chunk);
    packet.get(9) == Some(&TCP) && port.is_some_and(|port| u16::from_be_bytes(*port) < FIRST_EPHEMERAL_PORT)
}

/// Creates the device in the calling thread's namespace.
pub(super) fn open(address: Ipv4Addr) -> anyhow::Result<Tun> {
    let tun = Tun::builder()
        .name(DEVICE)
        .mtu(PACKET_BYTES.into())
        .address(address)
        .netmask(Ipv4Addr::new(255, 255, 255, 0))
        .up()
        .build()
        .context("cannot make a tun device")?;
    tool::run("ip", |ip| ip.args(["route", "add", "local", &crowd(address), "dev", "lo"]))?;
    tool::run("ip", |ip| ip.args(["route", "add", CROWDS, "dev", DEVICE]))?;
    tun.into_iter().next().context("a tun device has no queue")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_packets_are_routed() {
        let packet = |first: u8, to: [u8; 4]| {
            let mut packet = [0; 20];
            packet[0] = first;
            packet[16..].copy_from_slice(&to);
            packet
        };
        assert_eq!(destination(&packet(0x45, [10, 77, 0, 3])), Some(3));
        assert_eq!(destination(&packet(0x45, [10, 131, 9, 200])), Some(3));
        assert_eq!(destination(&packet(0x45, [10, 77, 1, 3])), None);
        assert_eq!(destination(&packet(0x60, [10, 77, 0, 3])), None);
        assert_eq!(destination(&[0x45; 19]), None);
        assert_eq!(destination(&[]), None);
    }
}
