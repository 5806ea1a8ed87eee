# Functions for the scripts that check a deployment. Each of them defines "diagnose", which prints the broker's state.

# check NAME COMMAND...: ends the run unless the command succeeds.
check() {
	if ! "${@:2}"; then
		echo "--- FAIL: $1"
		diagnose
		exit 1
	fi
	echo "--- PASS: $1"
}

# eventually COMMAND...: repeats the command until it succeeds, for about two minutes.
eventually() {
	local end=$((SECONDS + 120))
	until "$@"; do
		((SECONDS < end)) || return 1
		sleep 1
	done
}

# exits STATUS PATTERN COMMAND...: reports whether the command ends with the status, and prints a match of the pattern.
exits() {
	local output status=0
	output=$("${@:3}" 2>&1) || status=$?
	[[ $status -eq $1 && $output =~ $2 ]] && return
	echo "status $status: $output"
	return 1
}

# block PAGE TEXT: prints the first block of code in a page of the manual that contains the text.
block() {
	awk -v text="$2" '
		/^```/ && inside && index(code, text) { printf "%s", code; found = 1; exit }
		/^```/ { inside = !inside; code = ""; next }
		{ code = code $0 "\n" }
		END { exit !found }' "$1"
}

# follow PAGE TEXT: runs that block word for word. The checks run as root, so sudo has nothing to do.
follow() {
	local code
	code=$(block "$@") && bash -ec 'sudo() { "$@"; }; '"$code"
}

# secure_files PAGE DIR [LATER_DIR]: writes the key and the files of properties of the guide to security into a directory. The
# certificate is for the address 192.0.2.5 and its name in the guide to deployment.
secure_files() (
	page=$(sed 's/^ *//' "$1") && cd "$2" || return
	block <(echo "${page/DNS:localhost/DNS:log1.example,IP:192.0.2.5}") openssl | bash -e 2>/dev/null &&
		block <(echo "$page") oncelog.user.admin= >server.properties &&
		block <(echo "$page") sasl.password= | sed "s|=cert.pem|=${3:-$2}/cert.pem|" >admin.properties &&
		chmod 600 ./*
)

# connects ADDRESS PORT: reports whether the port accepts a connection.
connects() { { : <>"/dev/tcp/$1/$2"; } 2>/dev/null; }

# only_local PORT...: reports whether the ports are open at the loopback address, and closed at 192.0.2.5. The caller
# has given that address to its own machine.
only_local() {
	local port
	for port; do connects 127.0.0.1 "$port" && ! connects 192.0.2.5 "$port" || return; done
}

# health: prints the response of the broker on this machine to /health, with its status.
health() (
	exec 3<>/dev/tcp/127.0.0.1/9644 && printf 'GET /health HTTP/1.0\r\n\r\n' >&3 && cat <&3
)
