//! sreport
