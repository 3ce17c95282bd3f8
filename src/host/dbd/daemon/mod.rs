//! `flurmdbd`.
