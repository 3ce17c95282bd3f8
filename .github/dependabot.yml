# Proposes updates as pull requests, which the gate then tests.
version: 2
updates:
  - package-ecosystem: cargo
    directories: [/, /operator, /tests/fuzz]
    schedule:
      interval: monthly
    groups:
      # These share types, and an update needs the whole simulation and ci/upgrade.
      openraft:
        patterns: ["openraft*"]
      compatible:
        update-types: [minor, patch]
    ignore:
      # Its encoding is the format of all released state.
      - dependency-name: bincode
      # Its types are in the released API of flurm-sim.
      - dependency-name: toml
        update-types: ["version-update:semver-major"]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
  - package-ecosystem: npm
    directory: /tests/dashboard
    schedule:
      interval: monthly
