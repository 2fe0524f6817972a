#!/usr/bin/env bash
# Installs SDKs and builds their driver below target/: install.sh pip|npm|browser NAME PACKAGE…, or install.sh go|java|rust
# Builds another program with the SDKs for Go: install.sh go-file SOURCE OUTPUT
# Checks an SDK that the machine must have: install.sh ruby|ruby-statsig|php VERSION
#
# Exit code 3 says that this machine lacks a tool or a package. A driver that does not compile is a failure.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh" "$0"

skip() { echo "$1"; exit 3; }

install_java() {
    local place=$target/sdk-java sources=$here/drivers/java
    if ! cmp --silent "$sources/pom.xml" "$place/pom.xml"; then
        rm -rf "$place"
        MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC" or_skip mvn --quiet --batch-mode --file "$sources/pom.xml" \
            org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies -DoutputDirectory="$place/lib"
        cp "$sources/pom.xml" "$place"
    fi
    cat "$sources"/*.java >"$work/sources"
    cmp --silent "$work/sources" "$place/compiled" && return
    # The two lints that are off find faults in the vendors' jars.
    javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -Xlint:all,-classfile,-path -Werror -proc:none \
        -cp "$place/lib/*" -d "$place/classes" "$sources"/*.java
    cp "$work/sources" "$place/compiled"
}

case $1 in
    pip | npm) or_skip install_packages "$1" "$target/sdk-$2" "${@:3}" ;;
    browser)
        [ -n "${CHROMIUM:-}" ] || skip "there is no chromium"
        or_skip install_packages npm "$target/sdk-$2" playwright-core@1.66.0 "${@:3}"
        ;;
    go)
        require go
        or_skip go -C "$here/drivers/go" list -deps .
        go_build "$here/drivers/go" "$target/sdk-go/driver"
        ;;
    go-file) go_build "$here/drivers/go" "$3" "$2" ;;
    java)
        require mvn javac
        install_java
        ;;
    ruby) ruby -e "gem 'unleash', '$2'" 2>/dev/null || skip "the gem unleash $2 is not installed (apt-get install ruby-unleash)" ;;
    ruby-statsig)
        ruby -rstatsig -e "exit Statsig.get_statsig_metadata['sdkVersion'] == '$2'" 2>/dev/null ||
            skip "the gem statsig $2 is not installed (gem install statsig --version $2)"
        ;;
    php)
        [ "$(php -r 'require getenv("UNLEASH_PHP"); echo Unleash\Client\Unleash::SDK_VERSION;' 2>/dev/null)" = "$2" ] ||
            skip "set UNLEASH_PHP to the vendor/autoload.php of: composer require unleash/client:~$2 guzzlehttp/guzzle symfony/cache"
        ;;
    rust)
        require cargo
        or_skip cargo fetch --locked --manifest-path "$here/drivers/rust/Cargo.toml"
        cargo build --quiet --locked --manifest-path "$here/drivers/rust/Cargo.toml" --target-dir "$target/sdk-rust"
        ;;
    *) fail "unknown installer $1" ;;
esac
