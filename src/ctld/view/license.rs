//! Licences as `scontrol show licenses` shows them.

use flurm_model::reservation_flags::FLEX;
use flurm_wire::records::{LicenseInfo, LicenseInfoMsg};
use flurm_wire::{Message, UnixTime};

use crate::view::context::ViewContext;

impl ViewContext<'_> {
    /// Lists all licenses.
    pub(crate) fn licenses(&self) -> Message {
        let active = || {
            self.cluster.reservations().filter(|one| {
                one.has(FLEX) || one.is_active(self.now) || one.end.secs() == self.now.secs()
            })
        };
        let reserved = |name: &str| {
            let kept = active().flat_map(|one| &one.licenses).filter(|(kept, _)| kept == name);
            kept.map(|(_, count)| *count).fold(0, u32::saturating_add)
        };
        let accounting = &self.cluster.settings().accounting;
        let resource =
            |name: &str| accounting.associations.remote.iter().find(|one| one.license().0 == name);
        let license = |one: flurm_model::License<'_>| LicenseInfo {
            name: Some(one.name.to_owned()),
            total: one.total,
            in_use: one.used,
            reserved: reserved(one.name),
            remote: u8::from(one.name.contains('@')),
            last_consumed: resource(one.name).map_or(0, |resource| resource.last_consumed),
            last_deficit: accounting.license_deficits.get(one.name).copied().unwrap_or(0),
            last_update: UnixTime(0),
            mode: 0,
            nodes: None,
        };
        let last_update = UnixTime(self.now.secs());
        let mut licenses = Vec::from_iter(self.cluster.licenses().map(license));
        let layers = self.cluster.layers();
        for (at, resource) in self.cluster.setting_details().resources.iter().enumerate() {
            licenses.extend(resource.layers.iter().enumerate().map(|(nth, layer)| {
                let used = layers.used(at, nth).try_into().unwrap_or(u32::MAX);
                let mut nodes = Vec::from_iter(layer.nodes.iter().map(String::as_str));
                nodes.sort_by(|one, other| flurm_base::natural::order(one, other));
                LicenseInfo {
                    mode: resource.mode as u8,
                    nodes: Some(flurm_base::hostlist::compress(nodes)),
                    ..license(flurm_model::License {
                        name: &resource.name,
                        total: layer.count,
                        used,
                    })
                }
            }));
        }
        Message::ResponseLicenseInfo(LicenseInfoMsg { last_update, licenses })
    }
}
