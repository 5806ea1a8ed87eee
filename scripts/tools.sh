#!/usr/bin/env bash
# Runs a program that Go does not build. If it is not on the path, it is first installed into
# .cache/tools: promtool from Debian's package, kubernetes-validate from PyPI, the others from conda-forge.
#
#   scripts/tools.sh PROGRAM [argument…]
#   scripts/tools.sh --path PROGRAM     prints the path of the program instead of running it
set -euo pipefail

run=(exec)
if [[ ${1:-} == --path ]]; then
	run=(exec echo)
	shift
fi
program=${1:?name the program}
shift
command -v "$program" >/dev/null && "${run[@]}" "$(command -v "$program")" "$@"
home=$(cd "$(dirname "$0")/.." && pwd)/.cache/tools/$program

# need INSTALLER
need() {
	if ! command -v "$1" >/dev/null; then
		echo "tools: install $program, or $1, which then fetches it" >&2
		exit 2
	fi
	echo "tools: installing $program into $home (once)" >&2
}

# from_conda PACKAGE
from_conda() {
	need micromamba
	micromamba create --quiet --yes --prefix "$home" --channel conda-forge "$1"
}

# from_debian PACKAGE: unpacks the one program, so that no service is started.
from_debian() {
	need apt-get
	mkdir -p "$home"
	(cd "$home" && apt-get download -qq "$1" && dpkg-deb --fsys-tarfile ./*.deb | tar -x --strip-components 2 "./usr/bin/$program" && rm ./*.deb)
}

# from_pypi REQUIREMENT: needs no virtual environment, which would take longer to create than the installation.
from_pypi() {
	need pip
	pip install --quiet --disable-pip-version-check --root-user-action ignore --no-compile --upgrade --target "$home" "$1"
}

# promtool_package prints the package that has promtool. It has been one of its own since Debian 13.
promtool_package() {
	if [[ -n $(apt-cache show promtool 2>/dev/null) ]]; then echo promtool; else echo prometheus; fi
}

if [[ ! -x $home/bin/$program ]]; then
	case $program in
	actionlint) from_conda actionlint=1.7 ;;
	biome) from_conda biome=2.4 ;;
	docker-compose) from_conda docker-compose=5 ;;
	goreleaser) from_conda goreleaser=2 ;;
	kubernetes-validate) from_pypi 'kubernetes-validate==1.37.*' ;;
	promtool) from_debian "$(promtool_package)" ;;
	ruff) from_conda ruff=0.16 ;;
	shellcheck) from_conda shellcheck=0.11 ;;
	weed) from_conda seaweedfs=4.18 ;;
	*) echo "tools: want actionlint, biome, docker-compose, goreleaser, kubernetes-validate, promtool, ruff, shellcheck or weed, not $program" && exit 2 ;;
	esac >&2
fi
export PYTHONPATH=$home
"${run[@]}" "$home/bin/$program" "$@"
