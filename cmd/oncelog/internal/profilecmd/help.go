package profilecmd

const helpEnd = "\n\nExit status: 0 done, 2 any error."

const profileHelp = `A profile saves the addresses of a cluster with the settings for TLS and SASL.
Every command that takes --server can use one. The first of these that names a
broker decides where a command connects:

  1. the flags --server, --client-config and --profile
  2. the variables ONCELOG_SERVER, ONCELOG_CLIENT_CONFIG and ONCELOG_PROFILE
  3. the selected profile

Later ones are then ignored, so their passwords never reach another broker.
--server together with --profile uses the profile only if the profile lists that
address, and the same holds for the two variables. A --client-config without
bootstrap.servers replaces the TLS and SASL settings of a profile that you name,
and is never combined with the selected one. A command that is given a directory
ignores the variables and the selected profile.

Each profile is a file of client properties that only you can read. It holds the
password unencrypted. The files are in ~/.config/oncelog/profiles on Linux, in
the user's configuration directory elsewhere, or in ONCELOG_PROFILE_DIR.`

const profileExamples = `  oncelog profile save local --server localhost:9092 --select
  oncelog topic list

  # another cluster, for one command
  oncelog topic list --profile prod`

const saveHelp = `Save a connection under a name. The command checks the settings and reads the
key stores, but does not connect. 'oncelog topic list --profile NAME' does.

--client-config copies the properties for TLS and SASL from a file, and the
other flags override them. Use it for key stores that have a password. Key
stores may be PEM, PKCS12 or JKS. They are not copied: the profile has their
absolute paths. Placeholders of config.providers are saved unreplaced, so the
password can stay in a variable or in another file.

With OAUTHBEARER, commands get their tokens from the identity provider at
--token-url, or read --token-file each time they authenticate. With neither
flag, they take the token from the variable ONCELOG_TOKEN. Without
--client-secret-file, they take the secret from ONCELOG_CLIENT_SECRET.`

const saveExamples = `  oncelog profile save local --server localhost:9092 --select

  # TLS and a password from a secret store
  pass show kafka/admin | oncelog profile save prod --server a.example:9093 \
      --truststore ca.pem --user admin --password-file -

  # single sign-on with client credentials
  oncelog profile save prod --server a.example:9093 --tls --client-id billing \
      --token-url https://login.example/token --client-secret-file secret.txt

  # from the properties of a Java client
  oncelog profile save prod --server a.example:9093 \
      --client-config admin.properties`

const listHelp = `List the profiles with their brokers, and show which one is selected.`

const listExamples = `  oncelog profile list`

const showHelp = `Show the file and the properties of a profile. Passwords, keys and unknown
properties are hidden. Without NAME, the command shows the profile of
ONCELOG_PROFILE, or else the selected one.`

const showExamples = `  oncelog profile show prod`

const selectHelp = `Make a profile the default for all your terminals and scripts. To choose one for
a single terminal, set ONCELOG_PROFILE instead.`

const selectExamples = `  oncelog profile select prod

  # require every command to name its broker again
  oncelog profile select --none`

const deleteHelp = `Delete a profile. If it was selected, no profile is selected afterwards. Its key
stores and its cluster are not affected.`

const deleteExamples = `  oncelog profile delete prod`
