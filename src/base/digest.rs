//! Hash functions that, unlike the standard library's, are stable across releases.
//!
//! The cryptographic ones are instantiated here because this crate is optimized in every profile.

use std::borrow::Cow;

use k12::{CustomRefKt128, ExtendableOutput, Update, XofReader};
use sha3::{Digest, Sha3_256};

/// Returns 32 bytes of KangarooTwelve (KT128, RFC 9861) with a customization string.
pub fn kangaroo_twelve(message: &[u8], customization: &[u8]) -> [u8; 32] {
    kangaroo_twelve_of(&mut std::iter::once(Cow::Borrowed(message)), customization)
}

/// Returns [`kangaroo_twelve`] of the concatenated parts.
pub fn kangaroo_twelve_of(
    parts: &mut dyn Iterator<Item = Cow<'_, [u8]>>,
    customization: &[u8],
) -> [u8; 32] {
    let mut hasher = CustomRefKt128::new_customized(customization);
    for part in parts {
        hasher.update(&part);
    }
    let mut digest = [0; 32];
    hasher.finalize_xof().read(&mut digest);
    digest
}

/// Returns SHA3-256 (FIPS 202) of the concatenated parts.
pub fn sha3_256(parts: &[&[u8]]) -> [u8; 32] {
    let mut hasher = Sha3_256::new();
    parts.iter().for_each(|part| Digest::update(&mut hasher, part));
    hasher.finalize().into()
}

/// Returns the 32-bit FNV-1a hash, which is not collision-resistant.
pub fn fnv1a(bytes: impl IntoIterator<Item = u8>) -> u32 {
    let digest = |digest: u32, byte| (digest ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    bytes.into_iter().fold(0x811c_9dc5, digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_match_the_test_vectors() {
        assert_eq!(fnv1a(*b""), 0x811c_9dc5);
        assert_eq!(fnv1a(*b"a"), 0xe40c_292c);
        assert_eq!(fnv1a(*b"foobar"), 0xbf9c_f968);
        let hex = |digest: [u8; 32]| crate::hex::encode(&digest);
        assert_eq!(
            hex(sha3_256(&[b"a", b"bc"])),
            "3a985da74fe225b2045c172d6bd390bd855f086e3e9d525b46bfe24511431532"
        );
        assert_eq!(
            hex(kangaroo_twelve(b"", b"")),
            "1ac2d450fc3b4205d19da7bfca1b37513c0803577ac7167f06fe2ce1f0ef39e5"
        );
    }
}
