# Builds of other commits, for ci/upgrade and ci/record-logs. The caller sets $target.
# shellcheck shell=bash

extract() { # commit, directory, path...
    rm -rf "$2" && mkdir -p "$2" && git archive "$1" "${@:3}" | tar --extract --touch --directory "$2"
}

# Leaves the programs in DIRECTORY/bin, and cargo's messages in DIRECTORY/build.json. The dependencies
# are those of the gate: the selection is that of ci/cargo.sh, and only the results go elsewhere.
build_commit() { # commit, directory, command that changes the sources...
    extract "$1" "$2"
    (
        cd "$2" && "${@:3}"
        mapfile -t targets < <(sed -n '/^\[\[bin]]$/{n;s/^name = "\(.*\)"$/--bin=\1/p}' src/bin/Cargo.toml)
        [ ! -e src/sql ] || targets+=(--test=store)
        CARGO_BUILD_BUILD_DIR="${target:?}" CARGO_TARGET_DIR=target RUSTC_WORKSPACE_WRAPPER='' \
            CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0 \
            cargo build --quiet --workspace --locked "${targets[@]}" \
            --message-format=json-render-diagnostics > build.json
        ln -s target/debug bin
    )
}

# Prints rustc's options for the directories of all libraries of a build.
search_paths() { # file of cargo's messages
    grep -oE '"/[^"]*\.(rlib|rmeta|so)"' "$1" | sed -E 's|^"(.*)/[^/]*$|-Ldependency=\1|' | sort -u
}
