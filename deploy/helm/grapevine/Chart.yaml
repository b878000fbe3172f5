apiVersion: v2
name: grapevine
description: A cluster of Grapevine MQTT brokers
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: '>=1.27.0-0'
