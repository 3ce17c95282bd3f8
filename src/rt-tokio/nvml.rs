//! The calls of NVIDIA's management library that `nvml-wrapper` lacks.

#![expect(unsafe_code, reason = "these are FFI calls")]

use nvml_wrapper::Device;

/// Returns the IDs of the GPU instance and the compute instance of a MIG device.
pub fn instance_ids(device: &Device<'_>) -> Option<(u32, u32)> {
    let library = device.nvml().lib();
    let calls = [&library.nvmlDeviceGetGpuInstanceId, &library.nvmlDeviceGetComputeInstanceId];
    let [gpu, compute] = calls.map(|call| {
        let (call, mut id) = (call.as_ref().ok()?, 0);
        // SAFETY: the handle is valid while `device` borrows the library, and `id` is writable.
        (unsafe { call(device.handle(), &raw mut id) } == 0).then_some(id)
    });
    gpu.zip(compute)
}
