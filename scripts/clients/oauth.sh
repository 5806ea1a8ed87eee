#!/usr/bin/env bash
# The Java client, librdkafka, franz-go and the command get tokens from an OpenID provider on loopback, and
# work for longer than a token lives. The broker has Kafka's properties for its standard validator.
source "$(dirname "$0")/lib/suite.sh"
source "$here/lib/confluent.sh"
source "$here/lib/java.sh"
use_java
version "Java $java_version, confluent-kafka $confluent_version"
check=$WORK/oauthcheck
"${GO:-go}" build -o "$check" ./internal/test/oauthcheck

# start_provider NAME: starts a provider whose tokens live for 10 s. The file WORK/NAME has its URL.
start_provider() {
	"$check" provider 10 >"$WORK/$1" &
	disown $!
	while [[ ! -s $WORK/$1 ]]; do
		lives $! || fail "the provider did not start"
		sleep 0.02
	done
}
start_provider trusted
start_provider foreign

kafka=org.apache.kafka.common.security.oauthbearer
cat >"$WORK/properties" <<END
sasl.enabled.mechanisms=OAUTHBEARER
listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=$kafka.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="unused";
listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=$kafka.OAuthBearerValidatorCallbackHandler
sasl.oauthbearer.jwks.endpoint.url=$(cat "$WORK/trusted")/keys
sasl.oauthbearer.expected.issuer=https://login.example
sasl.oauthbearer.expected.audience=kafka
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
END
start_broker --listen SASL_PLAINTEXT://127.0.0.1:0 --config "$WORK/properties"
guarded=$(sed -n 's/.* and \([^ ]*\) (token).*/\1/p' "$WORK/ready" | head -n 1)
for name in java librdkafka franz-go command; do
	"$ONCELOG" topic create "$name" --server "$BROKER"
	"$ONCELOG" acl add --user billing --producer --consumer --topic "$name" --group "$name" --server "$BROKER"
done >"$LOGS/setup.log"

for provider in trusted foreign; do
	tee "$WORK/java.$provider" >"$WORK/librdkafka.$provider" <<END
bootstrap.servers=$guarded
security.protocol=SASL_PLAINTEXT
sasl.mechanism=OAUTHBEARER
sasl.oauthbearer.token.endpoint.url=$(cat "$WORK/$provider")/token
END
	cat >>"$WORK/java.$provider" <<END
sasl.jaas.config=$kafka.OAuthBearerLoginModule required clientId="billing" clientSecret="open-sesame" extension_traceId="7";
sasl.login.callback.handler.class=$kafka.OAuthBearerLoginCallbackHandler
sasl.login.refresh.window.factor=0.5
sasl.login.refresh.min.period.seconds=0
sasl.login.refresh.buffer.seconds=0
END
	cat >>"$WORK/librdkafka.$provider" <<END
sasl.oauthbearer.method=oidc
sasl.oauthbearer.client.id=billing
sasl.oauthbearer.client.secret=open-sesame
sasl.oauthbearer.extensions=traceId=7
END
done

# The following functions run a client with the tokens of the provider that their argument names.
with_java() {
	JDK_JAVA_OPTIONS=-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=$(cat "$WORK/$1")/token java_run check.Reauthenticate "$WORK/java.$1" java
}
with_librdkafka() { "$python" "$here/oauth.py" "$WORK/librdkafka.$1" librdkafka; }
with_franz_go() { "$check" franz-go "$guarded" "$(cat "$WORK/$1")" franz-go; }
with_command() {
	for i in {1..25}; do echo "$i" && sleep 1; done | "$ONCELOG" produce --topic command --client-config "$WORK/java.$1" || return
	diff <(seq 25) <("$ONCELOG" consume --topic command --format '%v\n' --client-config "$WORK/librdkafka.$1")
}

# refuses COMMAND…: the command fails, and reports the broker's answer to an invalid token.
refuses() {
	local output
	! output=$("$@" 2>&1) && echo "$output" && [[ $output == *invalid_token* ]]
}
log_lacks() { ! cat "$LOGS"/broker*.log | grep -E "$1"; }

clients=(java librdkafka franz_go command)
for client in "${clients[@]}"; do
	result "$client renews its sessions" "with_$client" trusted &
done
wait
result "no session has expired or was refused" log_lacks 'has to do it again|refused a login'
for client in "${clients[@]}"; do
	result "$client reports a refused token" refuses "with_$client" foreign &
done
wait
result "the log has no token" log_lacks 'eyJ[A-Za-z0-9_-]{10}'
