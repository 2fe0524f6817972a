apiVersion: v2
name: meridian
description: Voters, learners, edges and mirrors of a Meridian cluster
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.27.0-0"
