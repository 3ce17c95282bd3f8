//! C strings and arrays of them that plugins may keep pointers to.
#![expect(unsafe_code, reason = "reads C strings")]

use std::ffi::{CStr, CString, c_char};

use flurm_base::text::{from_bytes, to_bytes};

/// Returns a C string that is never freed. It ends at the first NUL of `bytes`.
pub(super) fn leak(bytes: &[u8]) -> &'static CStr {
    let bytes = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    Box::leak(CString::new(bytes).unwrap_or_default().into_boxed_c_str())
}

/// Like [`leak`], for text.
pub(super) fn leak_text(text: &str) -> &'static CStr {
    leak(&to_bytes(text))
}

/// Returns the bytes of a C string, or `None` for a null pointer.
///
/// # Safety
/// `text` is null or a C string that outlives the result.
pub(super) unsafe fn bytes<'a>(text: *const c_char) -> Option<&'a [u8]> {
    // SAFETY: guaranteed by the caller.
    (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) }.to_bytes())
}

/// A null-terminated array of strings that are never freed: an `argv` or an environment. Removal
/// happens in place, which plugins that clear `S_JOB_ENV` in a loop rely on.
pub(super) struct Strings(Vec<*const c_char>);

// SAFETY: the strings are static.
unsafe impl Send for Strings {}

impl Default for Strings {
    fn default() -> Self {
        Self(vec![std::ptr::null()])
    }
}

impl Strings {
    pub(super) fn of(texts: &[String]) -> Self {
        texts.iter().map(|text| leak_text(text)).collect()
    }

    pub(super) fn as_ptr(&self) -> *const *const c_char {
        self.0.as_ptr()
    }

    pub(super) fn count(&self) -> i32 {
        i32::try_from(self.0.len() - 1).unwrap_or(i32::MAX)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &'static CStr> + '_ {
        // SAFETY: every other entry is a leaked C string.
        self.0.iter().filter(|text| !text.is_null()).map(|text| unsafe { CStr::from_ptr(*text) })
    }

    pub(super) fn texts(&self) -> Vec<String> {
        self.iter().map(|text| from_bytes(text.to_bytes())).collect()
    }

    /// Returns the value of the variable `name`.
    pub(super) fn get(&self, name: &[u8]) -> Option<&'static [u8]> {
        self.iter().find_map(|entry| value_of(entry.to_bytes(), name))
    }

    /// Sets the variable `name`.
    pub(super) fn set(&mut self, name: &[u8], value: &[u8]) {
        let entry = leak(&[name, b"=", value].concat()).as_ptr();
        let known = self.iter().position(|entry| value_of(entry.to_bytes(), name).is_some());
        match known {
            Some(at) => self.0[at] = entry,
            None => self.0.insert(self.0.len() - 1, entry),
        }
    }

    /// Removes the variable `name`.
    pub(super) fn unset(&mut self, name: &[u8]) {
        self.remove(|entry| value_of(entry, name).is_some());
    }

    /// Removes the entries that match.
    pub(super) fn remove(&mut self, matches: impl Fn(&[u8]) -> bool) {
        // SAFETY: every entry is null or a leaked C string.
        self.0.retain(|entry| !unsafe { bytes(*entry) }.is_some_and(&matches));
    }
}

impl FromIterator<&'static CStr> for Strings {
    fn from_iter<I: IntoIterator<Item = &'static CStr>>(texts: I) -> Self {
        Self(texts.into_iter().map(CStr::as_ptr).chain([std::ptr::null()]).collect())
    }
}

fn value_of<'a>(entry: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    entry.strip_prefix(name)?.strip_prefix(b"=")
}
