//! CPU and device masks as text.

use flurm_base::BitSet;

/// Size of an affinity mask (`CPU_SETSIZE`).
pub(super) const CPUS_MAX: u32 = 1024;

/// Parses a CPU or NUMA domain ID: decimal, or hexadecimal with `0x`.
pub(super) fn number_of(text: &str) -> Option<u32> {
    let number = match text.strip_prefix("0x") {
        Some(digits) => u32::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    };
    number.filter(|number| *number < CPUS_MAX)
}

/// Parses a hexadecimal mask with an optional `0x` prefix.
pub fn mask_of(text: &str) -> Option<BitSet> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    if digits.is_empty() || digits.len() > (CPUS_MAX / 4) as usize {
        return None;
    }
    let mut cpus = BitSet::new();
    for (at, digit) in digits.chars().rev().enumerate() {
        let digit = digit.to_digit(16)?;
        (0..4).filter(|bit| digit >> bit & 1 == 1).for_each(|bit| _ = cpus.insert(at * 4 + bit));
    }
    Some(cpus)
}

/// Formats a mask in lower case, without prefix and leading zeros.
pub fn short_mask(members: &BitSet) -> String {
    digits(members, 0)
}

/// Formats a mask of at least `width` bits in upper case, with `0x`.
pub(super) fn wide_mask(members: &BitSet, width: usize) -> String {
    format!("0x{}", digits(members, width).to_ascii_uppercase())
}

fn digits(members: &BitSet, width: usize) -> String {
    let width = members.iter().last().map_or(1, |last| last + 1).max(width);
    let mut digits = vec![0; width.div_ceil(4)];
    members.iter().for_each(|member| digits[member / 4] |= 1 << (member % 4));
    digits.into_iter().rev().filter_map(|digit| char::from_digit(digit, 16)).collect()
}
