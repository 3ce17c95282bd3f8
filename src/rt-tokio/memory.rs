//! Reducing the resident set after startup.
#![expect(unsafe_code, reason = "madvise takes raw addresses")]

use std::io;

use rustix::mm::Advice;

/// Drops the resident code pages of this process, most of which were only needed at startup. The
/// others fault back in from the shared page cache.
pub fn forget_code() -> io::Result<()> {
    let maps = std::fs::read_to_string("/proc/self/maps")?;
    for (start, length) in maps.lines().filter_map(code) {
        // SAFETY: code pages are never modified, so they can be reloaded from the file.
        unsafe { rustix::mm::madvise(start as *mut _, length, Advice::LinuxDontNeed)? };
    }
    Ok(())
}

/// Returns the start and length of a file-backed code mapping in `/proc/self/maps` (proc(5)).
fn code(line: &str) -> Option<(usize, usize)> {
    let mut words = line.split_ascii_whitespace();
    let (range, access) = (words.next()?, words.next()?);
    let of_file = words.nth(3).is_some_and(|path| path.starts_with('/'));
    let (start, end) = range.split_once('-')?;
    let [start, end] = [start, end].map(|text| usize::from_str_radix(text, 16).ok());
    let (start, end) = (start?, end?);
    (access == "r-xp" && of_file).then(|| (start, end.saturating_sub(start)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_file_backed_code_is_dropped() {
        let line = "55c8bef7e000-55c8bef80000 r-xp 00001000 fe:00 5374537    /usr/sbin/flurmstepd";
        assert_eq!(code(line), Some((0x55c8_bef7_e000, 0x2000)));
        let others = [
            "55c8bef7e000-55c8bef80000 r--p 00001000 fe:00 5374537    /usr/sbin/flurmstepd",
            "7ffd25ea5000-7ffd25ea7000 r-xp 00000000 00:00 0          [vdso]",
            "7ffd25ea5000-7ffd25ea7000 r-xp 00000000 00:00 0",
        ];
        assert!(others.iter().all(|line| code(line).is_none()));
        forget_code().expect("madvise succeeds");
    }
}
