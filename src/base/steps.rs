//! Internal IDs of heterogeneous step components.
//!
//! In a non-heterogeneous job, the components of a step share its step ID. FLURM packs the step ID
//! and component index into one integer, and unpacks it for Slurm's clients.

/// Maximum components per step (Slurm's `MAX_HET_JOB_COMPONENTS`).
pub const COMPONENTS_MAX: u32 = 128;
/// Exclusive upper bound on the ID of a step with components.
pub const WITH_COMPONENTS: u32 = 1 << COMPONENT_SHIFT;

const COMPONENT_SHIFT: u32 = 22;
const FIRST: u32 = 1 << 31;
const LAST: u32 = FIRST + COMPONENTS_MAX * WITH_COMPONENTS - 1;

/// Packs a step ID and component index, clamping both to their range.
pub const fn of_component(step: u32, component: u32) -> u32 {
    let last = COMPONENTS_MAX - 1;
    let component = if component > last { last } else { component };
    let step = if step < WITH_COMPONENTS { step } else { WITH_COMPONENTS - 1 };
    FIRST + (component << COMPONENT_SHIFT) + step
}

/// Unpacks the step ID and, for a component, its index.
pub const fn split(number: u32) -> (u32, Option<u32>) {
    match number {
        FIRST..=LAST => {
            let both = number - FIRST;
            (both & (WITH_COMPONENTS - 1), Some(both >> COMPONENT_SHIFT))
        }
        _ => (number, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_ids_round_trip() {
        for (step, component) in [(0, 0), (7, 3), (WITH_COMPONENTS - 1, COMPONENTS_MAX - 1)] {
            assert_eq!(split(of_component(step, component)), (step, Some(component)));
        }
        for plain in [0, 39_999, u32::MAX - 5, u32::MAX] {
            assert_eq!(split(plain), (plain, None));
        }
        assert_eq!(split(of_component(u32::MAX, u32::MAX)).1, Some(COMPONENTS_MAX - 1));
    }
}
