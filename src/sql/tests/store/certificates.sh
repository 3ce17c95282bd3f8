#!/bin/bash
# Creates the certificates of tls.rs in the current directory. NAME.crt certifies NAME.key.
set -euo pipefail

ca='basicConstraints=critical,CA:TRUE'

issue() { # name, issuer, common name, extensions (none gives version 1), days
    local signer=(-CA "$2.crt" -CAkey "$2.key") extensions=()
    [ "$1" != "$2" ] || signer=(-signkey "$1.key")
    [ -z "${4:-}" ] || { tr ' ' '\n' <<< "$4" > "$1.ext" && extensions=(-extfile "$1.ext"); }
    openssl req -new -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout "$1.key" -subj "/CN=$3" -out "$1.csr"
    openssl x509 -req -in "$1.csr" -days "${5:-9}" "${signer[@]}" "${extensions[@]}" -out "$1.crt"
    # A chain includes its intermediate certificates.
    [[ "$2" != middle* ]] || cat "$2.crt" >> "$1.crt"
}

issue root root root "$ca"
# The same name as the root, with another key.
issue other other root "$ca"
issue v1 root localhost
openssl x509 -in v1.crt -noout -text | grep 'Version: 1'

case "$1" in
    names)
        issue dns root 127.0.0.1 subjectAltName=DNS:LocalHost
        issue ip root localhost subjectAltName=IP:127.0.0.1
        issue elsewhere root localhost subjectAltName=DNS:db.example,IP:192.0.2.1
        issue wildcard root none 'subjectAltName=DNS:*.0.0.1,DNS:*.localhost'
        issue two-labels root none 'subjectAltName=DNS:*.0.1,DNS:*'
        ;;
    chains)
        openssl req -new -x509 -nodes -text -out self.crt -keyout self.key -subj /CN=localhost
        issue self-v1 self-v1 localhost
        issue self-leaf self-leaf localhost basicConstraints=CA:FALSE
        issue below-leaf self-leaf 127.0.0.1
        issue middle root middle "$ca"
        issue chained middle localhost
        issue middle-leaf root leaf basicConstraints=CA:FALSE
        issue below-middle-leaf middle-leaf localhost
        issue middle-limited root limited "$ca nameConstraints=permitted;DNS:example.org"
        issue outside middle-limited 127.0.0.1 subjectAltName=DNS:localhost
        issue outside-v1 middle-limited localhost
        issue expired root localhost '' -1
        issue old-root old-root old "$ca" -1
        issue below-old old-root localhost
        issue for-clients root localhost extendedKeyUsage=clientAuth
        ;;
    clients)
        issue client root slurm
        issue stranger other slurm
        ;;
esac
