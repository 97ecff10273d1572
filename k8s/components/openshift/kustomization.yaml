# Leaves the ids of user and group to OpenShift, which refuses pods that choose their own.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: { kind: StatefulSet }
    patch: |
      - { op: remove, path: /spec/template/spec/securityContext/runAsUser }
      - { op: remove, path: /spec/template/spec/securityContext/runAsGroup }
      - { op: remove, path: /spec/template/spec/securityContext/fsGroup }
