//! Device access control for containers.
//!
//! cgroup v2 runs an eBPF program on every device access (`BPF_PROG_TYPE_CGROUP_DEVICE`, bpf(2)).
//! The program built here denies a list of devices and allows all others. In v1 the devices
//! controller does the same.
#![expect(unsafe_code, reason = "bpf(2) has no wrapper")]

use std::fs;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

/// Commands of bpf(2) (linux/bpf.h).
const PROG_LOAD: libc::c_int = 5;
const PROG_ATTACH: libc::c_int = 8;
const PROG_QUERY: libc::c_int = 16;
/// `BPF_PROG_TYPE_CGROUP_DEVICE`.
const PROG_TYPE: u32 = 15;
/// `BPF_CGROUP_DEVICE`.
const ATTACH_TYPE: u32 = 6;
/// `BPF_F_ALLOW_MULTI`: programs of ancestor and descendant cgroups run too.
const ALLOW_MULTI: u32 = 2;
/// Maximum number of denied devices per container.
const DEVICES_MAX: usize = 1_024;
/// Device types (`BPF_DEVCG_DEV_*`).
const BLOCK: i32 = 1;
const CHARACTER: i32 = 2;

/// One instruction (`struct bpf_insn`).
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Instruction {
    code: u8,
    /// Destination register in the low nibble, source in the high nibble.
    registers: u8,
    offset: i16,
    value: i32,
}

/// Loads 32 bits that a register points to.
const LOAD: u8 = 0x61;
const AND: u8 = 0x57;
const JUMP_UNEQUAL: u8 = 0x55;
const SET: u8 = 0xb7;
const EXIT: u8 = 0x95;

/// Type and numbers of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Device {
    kind: i32,
    major: i32,
    minor: i32,
}

impl Device {
    /// Returns `None` if `path` is not a device: a site may list regular files as GRES.
    fn at(path: &str) -> io::Result<Option<Self>> {
        let found = fs::metadata(path)?;
        let kind = match found.file_type() {
            kind if kind.is_char_device() => CHARACTER,
            kind if kind.is_block_device() => BLOCK,
            _ => return Ok(None),
        };
        let number = |part: u32| i32::try_from(part).map_err(io::Error::other);
        let (major, minor) = (libc::major(found.rdev()), libc::minor(found.rdev()));
        Ok(Some(Self { kind, major: number(major)?, minor: number(minor)? }))
    }
}

/// Builds a program that returns 0 for `devices` and 1 otherwise. Its context holds three integers:
/// access and type, major, minor.
fn program(devices: &[Device]) -> Vec<Instruction> {
    let one = |code, registers, offset, value| Instruction { code, registers, offset, value };
    let mut all = vec![
        one(LOAD, 0x12, 0, 0),
        one(AND, 0x02, 0, 0xffff),
        one(LOAD, 0x13, 4, 0),
        one(LOAD, 0x14, 8, 0),
    ];
    for device in devices {
        all.extend([
            one(JUMP_UNEQUAL, 0x02, 4, device.kind),
            one(JUMP_UNEQUAL, 0x03, 3, device.major),
            one(JUMP_UNEQUAL, 0x04, 2, device.minor),
            one(SET, 0x00, 0, 0),
            one(EXIT, 0, 0, 0),
        ]);
    }
    all.extend([one(SET, 0x00, 0, 1), one(EXIT, 0, 0, 0)]);
    all
}

/// Returns the devices at `paths`. One that has vanished must not keep other jobs from starting.
fn devices_at(paths: &[String]) -> io::Result<Vec<Device>> {
    if paths.len() > DEVICES_MAX {
        return Err(io::Error::other(format!("cannot deny more than {DEVICES_MAX} devices")));
    }
    let mut devices = Vec::new();
    for path in paths {
        match Device::at(path) {
            Ok(device) => devices.extend(device),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                tracing::warn!("cannot deny access to {path}, which does not exist");
            }
            Err(error) => return Err(io::Error::other(format!("{path}: {error}"))),
        }
    }
    Ok(devices)
}

/// Denies access to the devices at `paths` for the lifetime of a v2 cgroup.
pub(crate) fn deny(group: &Path, paths: &[String]) -> io::Result<()> {
    let devices = devices_at(paths)?;
    if devices.is_empty() {
        return Ok(());
    }
    let group = fs::File::open(group)?;
    // Each step limits its job again, and a cgroup takes at most 64 programs.
    if has_program(&group) {
        return Ok(());
    }
    load(&program(&devices)).and_then(|program| attach(&program, &group)).map_err(refused)
}

/// Checks that this process can load the eBPF device filter of cgroup v2.
pub fn probe() -> io::Result<()> {
    load(&program(&[])).map(drop).map_err(refused)
}

fn refused(error: io::Error) -> io::Error {
    let text = format!("the eBPF device filter needs root and CONFIG_CGROUP_BPF: {error}");
    io::Error::new(error.kind(), text)
}

/// Denies access to the devices at `paths` in a cgroup of the v1 devices controller.
pub(crate) fn deny_v1(group: &Path, paths: &[String]) -> io::Result<()> {
    // Below a cgroup that denies by default, a denial only removes an identical entry.
    let allowed = fs::read_to_string(group.join("devices.list"))?;
    for Device { kind, major, minor } in devices_at(paths)? {
        let kind = if kind == BLOCK { 'b' } else { 'c' };
        let patterns = [format!("{kind} *:* "), format!("{kind} {major}:* ")];
        let covers = |entry: &&str| {
            let mut accesses = patterns.iter().filter_map(|pattern| entry.strip_prefix(pattern));
            accesses.any(|access| access != "m")
        };
        if let Some(entry) = allowed.lines().find(covers) {
            let text = format!("cannot deny {major}:{minor} below a cgroup that allows `{entry}`");
            return Err(io::Error::other(text));
        }
        super::write(group, "devices.deny", &format!("{kind} {major}:{minor} rwm"))?;
    }
    Ok(())
}

fn load(program: &[Instruction]) -> io::Result<OwnedFd> {
    /// The beginning of `union bpf_attr` for `BPF_PROG_LOAD`.
    #[repr(C)]
    struct Load {
        kind: u32,
        count: u32,
        program: u64,
        license: u64,
        log: [u64; 2],
        version: u32,
        flags: u32,
    }
    let wanted = Load {
        kind: PROG_TYPE,
        count: u32::try_from(program.len()).map_err(io::Error::other)?,
        program: program.as_ptr() as u64,
        license: c"GPL".as_ptr() as u64,
        log: [0; 2],
        version: 0,
        flags: 0,
    };
    // SAFETY: the structure and its pointees outlive the call and are only read. A non-negative
    // result is a new descriptor.
    unsafe {
        let fd = libc::syscall(libc::SYS_bpf, PROG_LOAD, &raw const wanted, size_of::<Load>());
        match libc::c_int::try_from(fd) {
            Ok(fd) if fd >= 0 => Ok(OwnedFd::from_raw_fd(fd)),
            Ok(_) | Err(_) => Err(io::Error::last_os_error()),
        }
    }
}

/// Returns whether a filter is attached to the cgroup itself.
fn has_program(group: &fs::File) -> bool {
    // `union bpf_attr`: the cgroup, the attach type and, in the seventh word, the number of programs.
    let mut query = [0_u32; 16];
    (query[0], query[1]) = (group.as_raw_fd().cast_unsigned(), ATTACH_TYPE);
    // SAFETY: the array lives through the call, and has room for every field that the kernel writes.
    let rc =
        unsafe { libc::syscall(libc::SYS_bpf, PROG_QUERY, &raw mut query, size_of_val(&query)) };
    rc == 0 && query[6] > 0
}

fn attach(program: &OwnedFd, group: &fs::File) -> io::Result<()> {
    /// The beginning of `union bpf_attr` for `BPF_PROG_ATTACH`.
    #[repr(C)]
    struct Attach {
        group: u32,
        program: u32,
        kind: u32,
        flags: u32,
    }
    let number = |fd: i32| u32::try_from(fd).map_err(io::Error::other);
    let wanted = Attach {
        group: number(group.as_raw_fd())?,
        program: number(program.as_raw_fd())?,
        kind: ATTACH_TYPE,
        flags: ALLOW_MULTI,
    };
    // SAFETY: the structure lives through the call, and the kernel only reads it.
    let rc = unsafe {
        libc::syscall(libc::SYS_bpf, PROG_ATTACH, &raw const wanted, size_of::<Attach>())
    };
    if rc == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_is_known_by_its_numbers_and_a_plain_file_is_none() {
        let null = Device::at("/dev/null").unwrap();
        assert_eq!(null, Some(Device { kind: CHARACTER, major: 1, minor: 3 }));
        assert_eq!(Device::at("/proc/version").unwrap(), None);
        assert!(Device::at("/dev/no-such-device").is_err());
    }

    /// Interprets the program.
    fn interpret(program: &[Instruction], numbers: [i32; 3]) -> i32 {
        let mut registers = [0_i32; 5];
        let mut at = 0;
        loop {
            let one = program[at];
            let target = usize::from(one.registers & 0x0f);
            at += 1;
            match one.code {
                LOAD => registers[target] = numbers[one.offset as usize / 4],
                AND => registers[target] &= one.value,
                SET => registers[target] = one.value,
                JUMP_UNEQUAL if registers[target] != one.value => at += one.offset as usize,
                JUMP_UNEQUAL => {}
                EXIT => return registers[0],
                other => panic!("unexpected opcode: {other:#x}"),
            }
        }
    }

    #[test]
    fn the_program_denies_only_listed_devices() {
        let device = |minor| Device { kind: CHARACTER, major: 195, minor };
        let program = program(&[device(0), device(2)]);
        let reads = 2 << 16;
        let asks = |kind: i32, major, minor| interpret(&program, [reads | kind, major, minor]);
        assert_eq!(asks(CHARACTER, 195, 0), 0);
        assert_eq!(asks(CHARACTER, 195, 2), 0);
        assert_eq!(asks(CHARACTER, 195, 1), 1);
        assert_eq!(asks(BLOCK, 195, 0), 1);
        assert_eq!(asks(CHARACTER, 1, 0), 1);
    }
}
