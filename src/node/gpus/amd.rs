//! AMD's GPUs as the kernel's amdgpu and kfd drivers describe them in `/sys`.

/// Where distributions install the table of PCI IDs.
pub const PCI_IDS: [&str; 2] = ["usr/share/misc/pci.ids", "usr/share/hwdata/pci.ids"];

/// Returns the name of AMD's `device`, such as `0x740f`, from the contents of `pci.ids`.
///
/// Only some server cards have a `product_name`; ROCm SMI uses this table for the others.
pub fn name_by_id<'a>(pci_ids: &'a str, device: &str) -> Option<&'a str> {
    let prefix = format!("\t{} ", device.trim().strip_prefix("0x")?);
    let of_amd = pci_ids.lines().skip_while(|line| !line.starts_with("1002 ")).skip(1);
    let mut of_amd = of_amd.take_while(|line| line.starts_with(['\t', '#']));
    of_amd.find_map(|line| line.strip_prefix(&prefix)).map(str::trim)
}

/// Returns the number of compute units in the `properties` of a kfd topology node.
pub fn compute_units(properties: &str) -> Option<u64> {
    let value = |key: &str| -> Option<u64> {
        properties.lines().find_map(|line| line.strip_prefix(key))?.trim().parse().ok()
    };
    value("simd_count ")?.checked_div(value("simd_per_cu ")?).filter(|units| *units > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_card_is_named_by_its_pci_id() {
        let ids = "1001  Other\n\t740f  Wrong\n1002  AMD\n# note\n\t740f  Aldebaran/MI200 [Instinct MI210]\n\
                   \t\t1002 0c34  Variant\n1003  Next\n\t744c  Wrong\n";
        assert_eq!(name_by_id(ids, "0x740f\n"), Some("Aldebaran/MI200 [Instinct MI210]"));
        assert_eq!(name_by_id(ids, "0x744c\n"), None);
    }

    #[test]
    fn a_cpu_node_has_no_compute_units() {
        assert_eq!(compute_units("simd_count 416\nsimd_per_cu 4\n"), Some(104));
        assert_eq!(compute_units("simd_count 0\nsimd_per_cu 0\n"), None);
    }
}
