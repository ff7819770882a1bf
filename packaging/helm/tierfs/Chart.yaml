apiVersion: v2
name: tierfs
description: Adds tierfs, tiered storage as a file system, to the annotated broker pods of a namespace
version: 0.11.0
appVersion: 0.11.0
kubeVersion: ">=1.30.0-0"
