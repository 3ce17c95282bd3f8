# Functions for the commands in cases/daemons, which run in the `work` directory of their cluster.
# shellcheck shell=bash

# Prints the value of a key in a file of the cluster.
value() { grep -ho "\b$1=[^ ]*" "../${2:-slurm.conf}" | tail -n 1 | cut -d = -f 2-; }
pid() { cut -d ' ' -f 1 "../pid/$1"; }
listening() { ss -Hltnp | awk -v pid="pid=$(pid "$1")," 'index($0, pid) { print $4 }'; }
state() { squeue -h -t all -j "$1" -o '%T %r'; }
unmunged() { unmunge -S "$(value socket)" "$@"; }

# Prints whether a command waited for a number of seconds. A slow machine cannot make that false.
waits() {
    local started="$SECONDS"
    "${@:2}"
    if [ $((SECONDS - started)) -ge "$1" ]; then echo waited; fi
}

http_status() { # port, path, header
    exec 3<> "/dev/tcp/127.0.0.1/$1"
    printf '%s\r\n' "${METHOD:-GET} $2 HTTP/1.1" "Host: localhost" "${@:3}" "" >&3
    head -n 1 <&3
}

# Calls a function of tests/gpus/stand-ins.sh, and makes the daemons load its library.
stand_in() {
    # shellcheck source=tests/gpus/stand-ins.sh
    . "$FLURM_SOURCE/tests/gpus/stand-ins.sh" && set -e && "$@"
    echo "LD_LIBRARY_PATH=$PWD/nvml" > ../daemons.env
}

url_safe() { basenc -w 0 --base64url | tr -d =; }

# Writes the key of an external issuer to ../issuer.jwks, and a token with a claim to `token`.
issue_token() { # claim, user
    local modulus
    openssl genrsa -out issuer.pem 2048
    modulus="$(openssl rsa -in issuer.pem -noout -modulus | cut -d = -f 2 | basenc -d --base16 | url_safe)"
    printf '{"keys":[{"alg":"RS256","kty":"RSA","kid":"k","e":"AQAB","n":"%s"}]}' "$modulus" > ../issuer.jwks
    sign_token "$@"
}

# Writes another token of that issuer.
sign_token() { # claim, user
    local text now="$EPOCHSECONDS"
    text="$(printf '{"alg":"RS256","typ":"JWT","kid":"k"}' | url_safe)"
    text+=".$(printf '{"iat":%s,"exp":%s,"%s":"%s"}' "$now" $((now + 3600)) "$1" "$2" | url_safe)"
    echo "$text.$(printf %s "$text" | openssl dgst -sha256 -sign issuer.pem | url_safe)" > token
}

new_key() { head -c 64 /dev/urandom > "$1" && chmod 600 "$1"; }

# Stands in for the controller, and prints the MUNGE credential of the first message that it gets.
first_credential() {
    /usr/bin/python3 -c 'import socket, sys
stream = socket.create_server(("127.0.0.1", int(sys.argv[1]))).accept()[0].makefile("rb")
sys.stdout.buffer.write(stream.read(int.from_bytes(stream.read(4))))' "$(value SlurmctldPort)" \
        | grep -ao 'MUNGE:[^:]*:'
}

# Stands in for the controller until its first client gives up.
silent_controller() {
    /usr/bin/python3 -c 'import socket, sys
socket.create_server(("127.0.0.1", int(sys.argv[1]))).accept()[0].makefile("rb").read()' "$(value SlurmctldPort)"
}

# Prints TCP_KEEPIDLE, TCP_KEEPINTVL and TCP_KEEPCNT of a daemon's sockets that have SO_KEEPALIVE.
keepalive() {
    /usr/bin/python3 -c 'import ctypes, os, socket, sys
process = os.pidfd_open(int(sys.argv[1]))
for number in sys.argv[2:]:
    own = socket.socket(fileno=ctypes.CDLL(None).syscall(438, process, int(number), 0))  # pidfd_getfd
    if own.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE):
        print(*(own.getsockopt(socket.IPPROTO_TCP, option) for option in (4, 5, 6)), sep="/")' \
        "$(pid "$1")" "$(ss -Htnp dport = ":$(value AccountingStoragePort)" | grep -o "pid=$(pid "$1"),fd=[0-9]*" | cut -d = -f 3)"
}

# Prints the number of segments that the busiest connection has sent.
segments() { ss -Htni | grep -o 'data_segs_out:[0-9]*' | cut -d : -f 2 | sort -n | tail -n 1; }

# Moves every time in the database of a stopped flurmdbd back by a number of days.
age_records() {
    /usr/bin/python3 -c 'import sqlite3, sys, time
db, now = sqlite3.connect("../state/accounting.db"), int(time.time())
for table, column in list(db.execute("select t.name, c.name from sqlite_schema t, pragma_table_info(t.name) c")):
    db.execute(f"update [{table}] set [{column}] = [{column}] - ? where abs([{column}] - ?) < 9e6",
               (int(sys.argv[1]) * 86400, now))
db.commit()' "$1"
}
