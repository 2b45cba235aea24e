#!/bin/bash
# Turns packages into a release: the archive, a signed apt repository, SBOMs and checksums.
# `cargo xtask release` runs it. docs/development/releasing.md describes the result.
#
#   publish.sh OUT URL KEY DEB...
#
# OUT must not exist. URL is where it will be served. KEY names a secret key in GnuPG's keyring.
set -euo pipefail
export LC_ALL=C
umask 022

usage="usage: publish.sh OUT URL KEY DEB..."
out=$(realpath -m "${1:?$usage}") url=${2:?$usage} key=${3:?$usage}
shift 3
project=$(realpath "$(dirname "$0")/..")
suite=stable

# Build beside OUT, so that a failure leaves no half of a release to upload.
mkdir -p "$(dirname "$out")"
work=$(mktemp -d "$out.XXXXXX")
trap 'rm -rf "$work"' EXIT
mkdir -p "$work"/site/{pool/main,sbom}
cp -- "$@" "$work/site/pool/main/"
cd "$work/site"

sign() { gpg --quiet --local-user "$key" --digest-algo SHA512 "$@"; }
export_key() { gpg --export-options export-minimal --export "$@" "$key"; }

export_key > quorate.gpg
if [ "$(gpg --show-keys --with-colons quorate.gpg | grep -c '^pub:')" != 1 ]; then
  echo "publish: $key must name exactly one key; use its fingerprint" >&2
  exit 1
fi
# With the key inside, one file is all that apt needs, and the key is trusted only for this source.
{
  printf 'Types: deb\nURIs: %s\nSuites: %s\nComponents: main\nSigned-By:\n' "$url" "$suite"
  export_key --armor | sed 's/^$/./; s/^/ /'
} > quorate.sources

for deb in pool/main/*.deb; do
  name=$(basename "$deb" .deb)
  dpkg-deb --extract "$deb" "$work/${name##*_}"
  cp "$work/${name##*_}/usr/share/doc/${name%%_*}"/*.cdx.json "sbom/$name.cdx.json"
done

version=$(dpkg-deb --field pool/main/quorate_*_amd64.deb Version)
top=quorate-$version
mkdir "$work/$top"
cp "$work"/amd64/usr/bin/{quorate,quorate-agent} quorate.sources "$project"/{README.md,LICENSE-*} "$work/$top/"
cp -R pool/main "$work/$top/packages"
date=$(dpkg-parsechangelog --file "$project/packaging/debian/changelog" --show-field Timestamp)
tar --create --directory "$work" --sort=name --mtime="@$date" --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX "$top" |
  gzip --no-name > "$top-amd64.tar.gz"

find . -type f -printf '%P\n' | sort | xargs sha256sum > "$work/SHA256SUMS"
mv "$work/SHA256SUMS" .
sign --armor --detach-sign SHA256SUMS

architectures=$(printf '%s\n' pool/main/*.deb | sed 's/.*_//; s/\.deb$//' | sort -u | xargs)
for architecture in $architectures; do
  index=dists/$suite/main/binary-$architecture/Packages
  mkdir -p "$(dirname "$index")"
  dpkg-scanpackages --arch "$architecture" pool > "$index"
done
# No Valid-Until: the files are static, and would expire between two releases.
(
  cd "dists/$suite"
  printf 'Origin: Quorate\nLabel: Quorate\nSuite: %s\nCodename: %s\n' "$suite" "$suite"
  printf 'Date: %s\nArchitectures: %s\nComponents: main\nSHA256:\n' "$(date -uR)" "$architectures"
  for index in main/*/Packages; do
    echo " $(sha256sum < "$index" | cut -d' ' -f1) $(stat -c %s "$index") $index"
  done
) | sign --clearsign > "dists/$suite/InRelease"

mv --no-target-directory "$work/site" "$out"
