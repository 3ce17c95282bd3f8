//! flurmdbd
