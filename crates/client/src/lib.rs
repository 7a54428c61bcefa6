//! A client for Thalweg and other clusters that speak the Kafka protocol.
