//! Chooses the address under which a flurmctld is registered.

use std::net::IpAddr;

use flurm_dbd::Refusal;
use flurm_wire::Errno;

/// Returns `peer`, the source address of the connection, if the controller listens there. That is
/// not so if it has bound one address and the kernel chose another as the source.
pub(super) fn reachable_host(peer: &str, introduction: &[u8]) -> Result<String, Refusal> {
    let text = String::from_utf8_lossy(introduction);
    let listed = text.split(',').filter(|it| !it.is_empty()).map(str::parse::<IpAddr>);
    let listed: Vec<IpAddr> = listed.collect::<Result<_, _>>().map_err(|error| {
        let text = format!("unreadable introduction: {error}");
        Refusal::new(Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET, text)
    })?;
    let source = peer.parse::<IpAddr>().ok();
    let listens = listed.iter().any(|ip| ip.is_unspecified() || Some(ip.to_canonical()) == source);
    // A loopback address is of no use to clients on other hosts.
    let best = listed.iter().min_by_key(|ip| ip.is_loopback()).filter(|_| !listens);
    Ok(best.map_or_else(|| peer.to_owned(), IpAddr::to_string))
}

#[cfg(test)]
mod tests {
    use super::reachable_host;

    #[test]
    fn the_source_address_is_registered_only_if_the_controller_listens_on_it() {
        let host = |listed: &str| reachable_host("10.0.0.1", listed.as_bytes()).ok();
        for listed in ["", "0.0.0.0", "::", "10.0.0.2,10.0.0.1"] {
            assert_eq!(host(listed).as_deref(), Some("10.0.0.1"), "{listed}");
        }
        assert_eq!(host("127.0.0.1,192.168.0.7").as_deref(), Some("192.168.0.7"));
        assert_eq!(host("c1"), None);
    }
}
