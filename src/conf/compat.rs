//! Released names of renamed items.

impl crate::key::Key {
    #[doc(hidden)]
    pub const fn given(self, reason: &'static str) -> Self {
        self.unnecessary(reason)
    }
}
