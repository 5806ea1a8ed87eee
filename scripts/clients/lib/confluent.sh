# Installs confluent-kafka. python runs programs that use it.
confluent_version=2.17.0
need python3 "Python 3.15 or newer"
install_confluent() {
	python3 -m venv python
	python/bin/pip install --quiet "confluent-kafka==$confluent_version"
}
once "confluent-python-$confluent_version" install_confluent
python=$CACHE/confluent-python-$confluent_version/python/bin/python
