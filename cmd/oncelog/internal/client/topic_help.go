package client

import "github.com/oncelog/oncelog/cmd/oncelog/internal/ui"

// topicHelp is the description in 'oncelog topic --help'.
const topicHelp = `Manage the topics of a running broker, which may be oncelog, Apache Kafka or any
other. To list the topics of a directory without a broker, use 'oncelog topics'.`

// topicHelpEnd follows the description of topic and of each subcommand.
const topicHelpEnd = "\n\n" + ui.ClientHelp + "\n\nExit status: 0 done, 2 any error."

const (
	topicListExamples     = `  oncelog topic list --server localhost:9092`
	topicDescribeExamples = `  oncelog topic describe orders --server localhost:9092`
	topicDeleteExamples   = `  oncelog topic delete orders --server localhost:9092`
	topicCreateExamples   = `  oncelog topic create orders --server localhost:9092 --partitions 6 \
      --config retention.ms=86400000`
	topicAlterExamples = `  oncelog topic alter orders --server localhost:9092 --partitions 12
  oncelog topic alter orders --server localhost:9092 --unset retention.ms`
)
