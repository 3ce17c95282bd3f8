//! Small-vector storage for number lists that are usually short, such as one value per node of a
//! job.

use std::fmt;
use std::ops::Deref;

use crate::{DecodeError, Gen, Reader, Release, Schema, Visitor, Wire, Writer};

/// A list that stores up to `N` numbers inline. Encoded as an array.
#[derive(Clone)]
pub struct InlineList<T, const N: usize>(Items<T, N>);

#[derive(Clone)]
enum Items<T, const N: usize> {
    Inline { count: u8, items: [T; N] },
    Heap(Vec<T>),
}

/// A `u16` list with as many inline elements as fit in the size of a `Vec`.
pub type Few16 = InlineList<u16, 7>;
/// A `u32` list with as many inline elements as fit in the size of a `Vec`.
pub type Few32 = InlineList<u32, 3>;
/// A `u64` list with two inline elements.
pub type Few64 = InlineList<u64, 2>;

const _: () = assert!(size_of::<Few16>() == 24, "no larger than a vector");
const _: () = assert!(size_of::<Few32>() == 24, "no larger than a vector");

impl<T: Copy + Default, const N: usize> InlineList<T, N> {
    /// Returns default inline storage if `count` elements fit.
    #[inline]
    fn inline(count: usize) -> Option<([T; N], u8)> {
        let fits = count <= N;
        fits.then(|| ([T::default(); N], u8::try_from(count).unwrap_or_default()))
    }
}

impl<T: Copy + Default, const N: usize> Default for InlineList<T, N> {
    fn default() -> Self {
        Self(Items::Inline { count: 0, items: [T::default(); N] })
    }
}

impl<T, const N: usize> Deref for InlineList<T, N> {
    type Target = [T];

    #[inline]
    fn deref(&self) -> &[T] {
        match &self.0 {
            Items::Inline { count, items } => &items[..usize::from(*count)],
            Items::Heap(items) => items,
        }
    }
}

impl<T: Copy + Default, const N: usize> From<Vec<T>> for InlineList<T, N> {
    fn from(list: Vec<T>) -> Self {
        match Self::inline(list.len()) {
            Some((mut items, count)) => {
                items[..list.len()].copy_from_slice(&list);
                Self(Items::Inline { count, items })
            }
            None => Self(Items::Heap(list)),
        }
    }
}

impl<T: fmt::Debug, const N: usize> fmt::Debug for InlineList<T, N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<T: PartialEq, const N: usize> PartialEq for InlineList<T, N> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: Wire + Copy + Default, const N: usize> Wire for InlineList<T, N> {
    const KIND: &'static str = Vec::<T>::KIND;

    #[inline]
    fn encode(&self, w: &mut Writer) {
        w.count(self.len());
        self.iter().for_each(|item| item.encode(w));
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut few = Self::default();
        few.fill(r)?;
        Ok(few)
    }

    #[inline]
    fn fill(&mut self, r: &mut Reader<'_>) -> Result<(), DecodeError> {
        let count = r.u32()?;
        let count = r.check_count(count)?;
        // Tracing needs the general path, which records each element.
        match Self::inline(count).filter(|_| !r.is_traced()) {
            Some((mut items, count)) => {
                for item in items.iter_mut().take(usize::from(count)) {
                    *item = T::decode(r)?;
                }
                self.0 = Items::Inline { count, items };
            }
            None => *self = Self::from(r.list(count)?),
        }
        Ok(())
    }

    fn view(&self, v: &mut dyn Visitor) {
        v.list_begin(self.len());
        self.iter().for_each(|item| item.view(v));
        v.list_end();
    }

    fn sample(g: &mut Gen) -> Self {
        Self::from(Vec::sample(g))
    }

    fn schema(release: Release, s: &mut Schema) {
        Vec::<T>::schema(release, s);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_every_length_are_those_of_a_vector() {
        for length in 0..20u16 {
            let list: Vec<u16> = (0..length).collect();
            let few = Few16::from(list.clone());
            assert_eq!(*few, *list);
            assert_eq!(matches!(few.0, Items::Inline { .. }), length <= 7);
            let mut w = Writer::new(Release::NEWEST);
            list.encode(&mut w);
            let sent = w.into_bytes();
            let mut w = Writer::new(Release::NEWEST);
            few.encode(&mut w);
            assert_eq!(w.bytes(), sent);
            for mut r in
                [Reader::new(Release::NEWEST, &sent), Reader::traced(Release::NEWEST, &sent, 0)]
            {
                assert_eq!(Few16::decode(&mut r), Ok(few.clone()));
                assert_eq!(r.left(), 0);
            }
            for cut in 0..sent.len() {
                let cut = Few16::decode(&mut Reader::new(Release::NEWEST, &sent[..cut]));
                assert!(cut.is_err(), "{length}");
            }
        }
    }
}
