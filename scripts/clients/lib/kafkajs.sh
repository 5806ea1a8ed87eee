# Installs kafkajs, where node finds it.
kafkajs_version=2.2.4
need npm "Node.js"
once "kafkajs-$kafkajs_version" npm install --no-audit --no-fund "kafkajs@$kafkajs_version"
export NODE_PATH=$CACHE/kafkajs-$kafkajs_version/node_modules
