//! The macro that turns each column of the table of [stored options](super::stored) into a function.

macro_rules! stored_options {
    (
        |$desc:ident, $value:ident|
        listed_text: $($listed:ident)*;
        unlisted_text: $($unlisted:ident)*;
        $($field:ident {
            read: $read:expr,
            write: { $($to_desc:ident: $written:expr),* $(,)? },
            list: { $($to_info:ident: $shown:expr),* $(,)? } $(,)?
        })*
        ) => {
        /// The options of a submission that have a field.
        pub(crate) fn read($desc: &JobDesc) -> Requests {
            Requests {
                $($listed: text(&$desc.$listed),)*
                $($unlisted: text(&$desc.$unlisted),)*
                $($field: $read,)*
            }
        }


        /// The inverse of [`read`].
        pub(crate) fn write(requests: &Requests) -> JobDesc {
            JobDesc {
                $($listed: requests.$listed.as_deref().map(Text::from),)*
                $($unlisted: requests.$unlisted.as_deref().map(Text::from),)*
                $($($to_desc: { let $value = &requests.$field; $written },)*)*
                ..JobDesc::default()
            }
        }

        /// The part of a job's listing that depends on its options alone.
        pub(crate) fn list(requests: &Requests) -> JobInfo {
            JobInfo {
                $($listed: requests.$listed.as_deref().map(shown),)*
                $($($to_info: { let $value = &requests.$field; $shown },)*)*
                ..JobInfo::default()
            }
        }
    };
}

pub(super) use stored_options;
