//! The GPUs that a container was given. A privileged one sees all GPUs of its machine.

use super::GpuDevice;

/// Keeps the `found` GPUs that the entries of `NVIDIA_VISIBLE_DEVICES` name: a UUID or its start, an
/// index, `GPU:INSTANCE` for MIG, or one of those as a CDI name.
pub fn assigned(found: Vec<GpuDevice>, names: &[String]) -> Vec<GpuDevice> {
    let names: Vec<&str> = names.iter().filter_map(|name| name.rsplit('=').next()).collect();
    let mut files: Vec<String> = found.iter().map(|device| device.gpu.file.clone()).collect();
    files.dedup();
    // A container that sees only its own GPUs numbers them anew.
    let is_index = |name: &&str| name.starts_with(|c: char| c.is_ascii_digit());
    let visible =
        if names.iter().any(|name| name.contains(':')) { found.len() } else { files.len() };
    if names.contains(&"all") || names.iter().all(is_index) && names.len() >= visible {
        return found;
    }
    let is_named = |(at, device): &(usize, &GpuDevice)| {
        let index = files.iter().position(|file| *file == device.gpu.file).unwrap_or_default();
        let instance = found[..*at].iter().filter(|it| it.gpu.file == device.gpu.file).count();
        let indices = [index.to_string(), format!("{index}:{instance}")];
        names.iter().any(|name| match (is_index(name), &device.uuid) {
            (true, _) => indices.iter().any(|index| index == name),
            (false, Some(uuid)) => name.contains('-') && uuid.starts_with(name),
            (false, None) => false,
        })
    };
    found.iter().enumerate().filter(is_named).map(|(_, device)| device.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The forms are those of the NVIDIA Container Toolkit's manual, "GPU Enumeration".
    #[test]
    fn every_form_of_the_list_selects_its_gpus() {
        let select = |minors: &[u32], list: &str| {
            let device = |minor| {
                let text = format!("Model: A100\nGPU UUID: GPU-{minor}a\nDevice Minor: {minor}\n");
                GpuDevice::of_nvidia(&text, "").unwrap()
            };
            let names: Vec<String> = list.split(',').map(str::to_owned).collect();
            let kept = assigned(minors.iter().map(device).collect(), &names);
            kept.iter().map(|it| it.gpu.file.replace("/dev/nvidia", "")).collect::<String>()
        };
        for (list, minors) in [
            ("GPU-2a,GPU-0a", "02"),
            ("GPU-3", "3"),
            ("1,3", "13"),
            ("1,GPU-2a", "12"),
            ("nvidia.com/gpu=1", "1"),
            ("nvidia.com/gpu=all", "0123"),
            ("none", ""),
            ("GPU-9a", ""),
        ] {
            assert_eq!(select(&[0, 1, 2, 3], list), minors, "{list}");
        }
        assert_eq!(select(&[2, 3], "2,3"), "23");
    }
}
