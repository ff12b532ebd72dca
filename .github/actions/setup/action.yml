name: setup
description: Installs the programs that the test stages need beside Rust.
inputs:
  stage:
    description: The stage that the job runs.
    required: true
runs:
  using: composite
  steps:
    - uses: actions/setup-java@v4
      with:
        distribution: temurin
        java-version: |
          21
          17
    - uses: actions/setup-python@v5
      with:
        python-version: |
          3.11
          3.13
    - uses: actions/setup-node@v4
      with:
        node-version: "20"
    - uses: actions/setup-go@v5
      with:
        go-version-file: crates/tests/system-tests/programs/chaos/go.mod
        cache: false
    - uses: actions/cache@v4
      with:
        path: |
          ~/.cargo/registry
          ~/.m2/repository
        key: ${{ inputs.stage }}-${{ hashFiles('Cargo.lock', 'crates/tests/system-tests/programs/**/pom.xml') }}
    - shell: bash
      run: |
        sudo apt-get update -q
        sudo apt-get install -y -q kcat musl-tools rpm librdkafka-dev libssl-dev libcurl4-openssl-dev libzstd-dev
        sudo DEBIAN_FRONTEND=noninteractive apt-get install -y -q krb5-kdc krb5-admin-server krb5-user libsasl2-modules-gssapi-mit
    # For the tests of the packages, the images, the Helm chart and the alert rules, and for the guides that use them.
    - if: contains(fromJSON('["gate", "deployment"]'), inputs.stage)
      shell: bash
      run: |
        sudo apt-get install -y -q --no-install-recommends buildah debian-archive-keyring mmdebstrap prometheus
        sudo systemctl disable --now prometheus
    # The test of Active Directory's accounts starts a domain controller of its own.
    - if: inputs.stage == 'it-long'
      shell: bash
      run: |
        sudo systemctl mask smbd nmbd winbind samba-ad-dc
        sudo DEBIAN_FRONTEND=noninteractive apt-get install -y -q samba samba-ad-dc samba-ad-provision ldb-tools
    # The tests install MinIO, Garage, Kubernetes and Helm with it.
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - uses: taiki-e/install-action@v2
      if: inputs.stage == 'deny'
      with:
        tool: cargo-deny
