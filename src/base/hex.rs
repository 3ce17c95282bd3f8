//! Hexadecimal encoding.

/// Encodes `bytes` as lower-case hexadecimal.
pub fn encode(bytes: &[u8]) -> String {
    ::hex::encode(bytes)
}

/// Decodes hexadecimal of either case. Returns `None` for an odd length or an invalid digit.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    ::hex::decode(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_round_trips() {
        let every: Vec<u8> = (0..=255).collect();
        assert_eq!(decode(&encode(&every)), Some(every));
        assert_eq!(encode(&[0x0a, 0xf0]), "0af0");
        assert_eq!(decode("0AF0"), Some(vec![0x0a, 0xf0]));
    }

    #[test]
    fn invalid_hex_is_rejected() {
        for text in ["0", "0g", "+1", "é", " 0", "0af"] {
            assert_eq!(decode(text), None, "{text:?}");
        }
    }
}
