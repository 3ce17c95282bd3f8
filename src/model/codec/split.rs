//! Records that are stored flat, and in memory share the fields that seldom differ between them.

/// Declares a record and its shared part, from groups of fields in their stored order.
///
/// The record dereferences to the part, so all fields are read and written alike. A write copies the
/// part if other records share it.
macro_rules! split_record {
    (
        $(#[$doc:meta])* $vis:vis struct $record:ident;
        $(#[$part_doc:meta])* $part_vis:vis $link:ident: $part:ident;
        $(
            own { $($(#[doc = $a_doc:literal])* $(#[serde $a_attr:tt])* $a_vis:vis $a:ident: $a_type:ty,)* }
            shared { $($(#[doc = $b_doc:literal])* $(#[serde $b_attr:tt])* $b_vis:vis $b:ident: $b_type:ty,)* }
        )*
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        $vis struct $record {
            $($($(#[doc = $a_doc])* $a_vis $a: $a_type,)*)*
            /// The other fields, to which the record dereferences.
            $part_vis $link: flurm_base::Shared<$part>,
        }

        $(#[$part_doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        $vis struct $part {
            $($($(#[doc = $b_doc])* $b_vis $b: $b_type,)*)*
        }

        impl $part {
            /// All records whose part is empty have the same one.
            pub(crate) fn share(part: impl Into<flurm_base::Shared<Self>>) -> flurm_base::Shared<Self> {
                use std::sync::LazyLock;
                static EMPTY: LazyLock<flurm_base::Shared<$part>> = LazyLock::new(Default::default);
                let mut part = part.into();
                part.join(&EMPTY);
                part
            }
        }

        impl std::ops::Deref for $record {
            type Target = $part;

            #[inline]
            fn deref(&self) -> &$part {
                &self.$link
            }
        }

        impl std::ops::DerefMut for $record {
            #[inline]
            fn deref_mut(&mut self) -> &mut $part {
                &mut self.$link
            }
        }

        impl serde::Serialize for $record {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                #[derive(serde::Serialize)]
                struct Flat<'a> {
                    $($($(#[serde $a_attr])* $a: &'a $a_type,)* $($(#[serde $b_attr])* $b: &'a $b_type,)*)*
                }
                let part = &*self.$link;
                Flat { $($($a: &self.$a,)* $($b: &part.$b,)*)* }.serialize(serializer)
            }
        }

        impl<'de> serde::Deserialize<'de> for $record {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                #[derive(serde::Deserialize)]
                struct Flat {
                    $($($(#[serde $a_attr])* $a: $a_type,)* $($(#[serde $b_attr])* $b: $b_type,)*)*
                }
                let flat = Flat::deserialize(deserializer)?;
                let $link = $part::share($part { $($($b: flat.$b,)*)* });
                Ok(Self { $($($a: flat.$a,)*)* $link })
            }
        }
    };
}

pub(crate) use split_record;
