#!/usr/bin/env bash
# Does the Docker commands of release.yml with buildah. The registry is a directory below $PUBLISHED.
set -euo pipefail

in_registry() { echo "$PUBLISHED/registry/${1//[\/:]/_}"; }

case $* in
    "build "*) buildah build --quiet --pull-never "${@:2}" ;;
    "run --rm "*)
        entrypoint=$(buildah inspect --type image --format '{{index .Docker.Config.Entrypoint 0}}' "$3")
        container=$(buildah from --pull-never "$3")
        buildah run "$container" -- "$entrypoint" "${@:4}"
        buildah rm "$container" >/dev/null
        ;;
    # The image is removed, because the next job has another machine.
    "save --output "*) buildah push --quiet "$4" "docker-archive:$3:$4" && buildah rmi "$4" >/dev/null ;;
    # The job for arm64 has not run, so this machine's image also gets that name.
    "load --input image-arm64.tar") buildah tag meridian:amd64 meridian:arm64 ;;
    "load --input "*) buildah pull --quiet "docker-archive:$3" ;;
    "login "*" --password-stdin") grep --quiet . && mkdir -p "$PUBLISHED/registry" ;;
    "tag "*) buildah "$@" ;;
    "push "*) buildah push --quiet --disable-compression "$2" "dir:$(in_registry "$2")" ;;
    "buildx imagetools create --tag "*)
        buildah manifest create "$5"
        for image in "${@:6}"; do buildah manifest add "$5" "dir:$(in_registry "$image")"; done
        ;;
    "buildx imagetools inspect "*" --format {{json .Manifest}}")
        buildah manifest inspect "$4" | sha256sum | jq --raw-input '{digest: "sha256:\(.[:64])"}'
        ;;
    *) echo "the stand-in for docker does not know '$*': add it" >&2 && exit 2 ;;
esac
