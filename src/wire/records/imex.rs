//! The data of `switch/nvidia_imex` in a credential.

use crate::{Mem, NO_VAL, Reader, Release, Wire, Writer};

/// slurm.h, `SWITCH_PLUGIN_NVIDIA_IMEX`.
const PLUGIN_ID: u32 = 105;

/// A job's channels, each with the hostlist that it is limited to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImexChannels(pub Vec<(u32, Option<String>)>);

impl ImexChannels {
    /// Collects channels.
    pub fn new<'a>(channels: impl Iterator<Item = (u32, Option<&'a str>)>) -> Self {
        Self(channels.map(|(id, nodes)| (id, nodes.map(str::to_owned))).collect())
    }

    /// Encodes the credential's `switch_step`. Before 25.11 it holds only one channel.
    pub fn encode(&self, release: Release) -> Mem {
        let Some((first, _)) = self.0.first() else { return Mem::default() };
        let mut writer = Writer::new(release);
        PLUGIN_ID.encode(&mut writer);
        if release < Release::V25_11 {
            first.encode(&mut writer);
        } else {
            u32::try_from(self.0.len()).unwrap_or(NO_VAL).encode(&mut writer);
            for (id, nodes) in &self.0 {
                id.encode(&mut writer);
                nodes.encode(&mut writer);
            }
        }
        Mem(writer.into_bytes())
    }

    /// Decodes either form; `None` if the data is of another plugin or malformed.
    pub fn decode(data: &Mem) -> Option<Self> {
        let mut reader = Reader::new(Release::NEWEST, &data.0);
        u32::decode(&mut reader).ok().filter(|id| *id == PLUGIN_ID)?;
        let number = u32::decode(&mut reader).ok().filter(|it| ![0, NO_VAL].contains(it))?;
        if data.0.len() == 2 * size_of::<u32>() {
            return Some(Self(vec![(number, None)]));
        }
        let channel = |_| Some((u32::decode(&mut reader).ok()?, Wire::decode(&mut reader).ok()?));
        (0..number).map(channel).collect::<Option<_>>().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_are_decoded() {
        let channels = ImexChannels::new([(3, Some("n[1-2]")), (4, Some("n3"))].into_iter());
        assert_eq!(ImexChannels::decode(&channels.encode(Release::V26_05)), Some(channels.clone()));
        let old = channels.encode(Release::V24_11);
        assert_eq!(old.0, [0, 0, 0, 105, 0, 0, 0, 3]);
        assert_eq!(ImexChannels::decode(&old).unwrap().0, [(3, None)]);
        assert_eq!(ImexChannels::decode(&Mem::default()), None);
    }
}
