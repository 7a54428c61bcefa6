apiVersion: v2
name: thalweg
description: A durable, replicated, partitioned log that speaks the Kafka protocol and gRPC
type: application
version: 0.7.0
appVersion: 0.7.0
# Controllers take their ids from the ordinals and the index label of their StatefulSet.
kubeVersion: ">=1.31.0-0"
