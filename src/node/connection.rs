//! Finds a network connection in the kernel's tables (`/proc/net/tcp`, `/proc/net/tcp6`; proc(5)).

use std::net::{IpAddr, SocketAddr};

/// Returns the socket inode of the connection from `own` to `peer`.
pub fn inode(table: &str, own: SocketAddr, peer: SocketAddr) -> Option<u64> {
    let (own, peer) = (table_address(own), table_address(peer));
    let row = table.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let is = |at: usize, wanted: &str| fields.get(at).is_some_and(|text| *text == wanted);
        (is(1, &own) && is(2, &peer)).then_some(fields)
    });
    row?.get(9)?.parse().ok()
}

/// Returns the target of a `/proc/<pid>/fd` link to this socket.
pub fn link(inode: u64) -> String {
    format!("socket:[{inode}]")
}

/// Formats an address as the tables do: 32-bit words in native byte order.
fn table_address(addr: SocketAddr) -> String {
    let bytes = match addr.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words = bytes.as_chunks().0.iter().copied().map(u32::from_ne_bytes);
    let words: String = words.map(|word| format!("{word:08X}")).collect();
    format!("{words}:{:04X}", addr.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n\
        \x20  0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 11 1 0 100 0 0 10 0\n\
        \x20  1: 0100007F:1F90 0100007F:D431 01 00000000:00000000 00:00000000 00000000  1000        0 4711 1 0 20 4 30 10 -1\n";

    #[test]
    #[cfg(target_endian = "little")]
    fn a_connection_is_found_by_both_its_ends() {
        let at = |text: &str| text.parse::<SocketAddr>().unwrap();
        let found = |own, peer| inode(TABLE, at(own), at(peer));
        assert_eq!(found("127.0.0.1:8080", "127.0.0.1:54321"), Some(4711));
        assert_eq!(found("127.0.0.1:54321", "127.0.0.1:8080"), None);
        assert_eq!(found("127.0.0.2:8080", "127.0.0.1:54321"), None);
    }
}
