//! Types and device files of NVIDIA's Multi-Instance GPUs (the MIG User Guide, "Device Nodes and
//! Capabilities").

/// The driver's table of the minor number of each capability.
pub const MINORS: &str = "/proc/driver/nvidia-caps/mig-minors";

/// Returns the model name of an instance as Slurm forms it: `NVIDIA A100-SXM4-40GB MIG 1g.5gb`
/// gives `NVIDIA A100_1g.5gb`.
pub fn model(instance_name: &str) -> Option<String> {
    let (gpu, profile) = instance_name.rsplit_once(" MIG ")?;
    Some(format!("{}_{profile}", gpu.split('-').next().unwrap_or(gpu)))
}

/// Returns the files of a GPU instance and its compute instance, from the contents of [`MINORS`].
pub fn files(minors: &str, gpu_minor: u32, (gpu, compute): (u32, u32)) -> Option<[String; 2]> {
    let file = |path: String| {
        let minor = minors.lines().find_map(|line| line.strip_prefix(&path))?;
        Some(format!("/dev/nvidia-caps/nvidia-cap{}", minor.trim().parse::<u32>().ok()?))
    };
    let instance = format!("gpu{gpu_minor}/gi{gpu}");
    Some([file(format!("{instance}/access "))?, file(format!("{instance}/ci{compute}/access "))?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_is_named_after_its_gpu_and_profile() {
        assert_eq!(model("NVIDIA A100-SXM4-40GB MIG 1g.5gb").unwrap(), "NVIDIA A100_1g.5gb");
        assert_eq!(model("NVIDIA H200 MIG 1c.3g.71gb").unwrap(), "NVIDIA H200_1c.3g.71gb");
        assert_eq!(model("NVIDIA H200"), None);
    }

    #[test]
    fn files_come_from_the_table_of_minors() {
        let minors = "config 1\ngpu0/gi1/access 12\ngpu0/gi1/ci0/access 13\ngpu0/gi11/access 102\n";
        let expected = ["/dev/nvidia-caps/nvidia-cap12", "/dev/nvidia-caps/nvidia-cap13"];
        assert_eq!(files(minors, 0, (1, 0)).unwrap(), expected);
        assert_eq!(files(minors, 0, (11, 0)), None);
    }
}
