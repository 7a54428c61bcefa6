//! Authentication: SASL mechanisms, tokens and names from certificates.
