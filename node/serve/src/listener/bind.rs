//! Binds a listener, also on a machine without IPv6.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use rustix::io::Errno;

/// `[::]` stands for all addresses, so it means `0.0.0.0` where the kernel has no IPv6.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    with(address, TcpListener::bind)
}

fn with<T>(address: SocketAddr, bind: impl Fn(SocketAddr) -> io::Result<T>) -> io::Result<T> {
    bind(address).or_else(|error| {
        let lacks_ipv6 = Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT);
        if lacks_ipv6 && address.ip() == Ipv6Addr::UNSPECIFIED {
            bind((Ipv4Addr::UNSPECIFIED, address.port()).into())
        } else {
            Err(error)
        }
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn bind_falls_back_only_for_all_addresses_without_ipv6() {
        for (address, errno, bound) in [
            ("[::]:7", Errno::AFNOSUPPORT, Some("0.0.0.0:7")),
            ("[::1]:7", Errno::AFNOSUPPORT, None),
            ("[::]:7", Errno::ADDRINUSE, None),
        ] {
            let kernel = |at: SocketAddr| if at.is_ipv6() { Err(errno.into()) } else { Ok(at.to_string()) };
            assert_eq!(with(address.parse().unwrap(), kernel).ok().as_deref(), bound, "{address}");
        }
    }
}
