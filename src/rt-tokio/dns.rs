//! DNS SRV lookups through the C library, which applies the search list of resolv.conf.
#![expect(unsafe_code, reason = "FFI to libresolv")]

use std::ffi::{CStr, c_char, c_int};
use std::io;

use crate::library::SharedLibrary;

const CLASS_IN: u16 = 1;
const TYPE_SRV: u16 = 33;
const HEADER_BYTES: usize = 12;
/// Bounds the labels and compression pointers of a name, which may form a loop.
const LABELS_MAX: usize = 256;

type Search = unsafe extern "C" fn(*const c_char, c_int, c_int, *mut u8, c_int) -> c_int;

/// Returns the hosts and ports of a service, by priority. Blocks.
///
/// # Errors
/// There is no such record, or no name server answers.
pub fn srv_records(service: &CStr) -> io::Result<Vec<(String, u16)>> {
    let library = SharedLibrary::open(c"libresolv.so.2", libc::RTLD_LAZY);
    let library = library.map_err(io::Error::other)?;
    let mut reply = vec![0; u16::MAX.into()];
    // SAFETY: the signature is that of resolver(3), which has the second name before glibc 2.34.
    // The buffer has the given size.
    let length = unsafe {
        let search = library.function(c"res_search").or_else(|_| library.function(c"__res_search"));
        let search: Search = search.map_err(io::Error::other)?;
        let (buffer, size) = (reply.as_mut_ptr(), u16::MAX.into());
        search(service.as_ptr(), CLASS_IN.into(), TYPE_SRV.into(), buffer, size)
    };
    let reply = usize::try_from(length).ok().and_then(|length| reply.get(..length));
    let missing = || io::Error::other(format!("no DNS SRV record {}", service.to_string_lossy()));
    reply.and_then(parse).filter(|servers| !servers.is_empty()).ok_or_else(missing)
}

/// Reads the SRV records of a reply (RFC 1035, section 4.1; RFC 2782).
fn parse(reply: &[u8]) -> Option<Vec<(String, u16)>> {
    let number = |at: usize| Some(u16::from_be_bytes(*reply.get(at..)?.first_chunk()?));
    let mut at = HEADER_BYTES;
    for _ in 0..number(4)? {
        at = name(reply, at)?.1 + 4;
    }
    let mut records = Vec::new();
    for _ in 0..number(6)? {
        at = name(reply, at)?.1;
        let data = at + 10;
        if number(at)? == TYPE_SRV {
            records.push((number(data)?, name(reply, data + 6)?.0, number(data + 4)?));
        }
        at = data + usize::from(number(at + 8)?);
    }
    records.sort_by_key(|(priority, ..)| *priority);
    Some(records.into_iter().map(|(_, host, port)| (host, port)).collect())
}

/// Returns the name that starts at `at`, and where it ends.
fn name(reply: &[u8], mut at: usize) -> Option<(String, usize)> {
    let (mut labels, mut end) = (Vec::new(), None);
    for _ in 0..LABELS_MAX {
        match usize::from(*reply.get(at)?) {
            0 => return Some((labels.join("."), end.unwrap_or(at + 1))),
            length @ ..0xc0 => {
                labels.push(std::str::from_utf8(reply.get(at + 1..=at + length)?).ok()?);
                at += 1 + length;
            }
            pointer => {
                end.get_or_insert(at + 2);
                at = (pointer & 0x3f) << 8 | usize::from(*reply.get(at + 1)?);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An alias, then `20 0 7000 b.site` and `10 0 6817 a.site`, with compressed names.
    const REPLY: &[u8] = b"\0\0\x85\x80\0\x01\0\x03\0\0\0\0\x01s\x04site\0\0\x21\0\x01\
        \xc0\x0c\0\x05\0\x01\0\0\0\x3c\0\x02\xc0\x0e\
        \xc0\x0e\0\x21\0\x01\0\0\0\x3c\0\x0a\0\x14\0\0\x1b\x58\x01b\xc0\x0e\
        \xc0\x0e\0\x21\0\x01\0\0\0\x3c\0\x0a\0\x0a\0\0\x1a\xa1\x01a\xc0\x0e";

    #[test]
    fn records_are_ordered_by_priority() {
        assert_eq!(parse(REPLY).unwrap(), [("a.site".into(), 6817), ("b.site".into(), 7000)]);
    }

    #[test]
    fn truncated_replies_and_pointer_loops_are_refused() {
        assert!((0..REPLY.len()).all(|length| parse(&REPLY[..length]).is_none()));
        assert_eq!(name(b"\xc0\x00", 0), None);
    }
}
