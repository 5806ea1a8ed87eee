package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// errorResponse returns a response that has only the code and message of an error for the whole request.
func errorResponse(req kmsg.Request, reason error) kmsg.Response {
	resp := req.ResponseKind()
	eachCode(resp, func(code *int16, text **string) {
		*code = refusal.CodeOf(reason)
		if text != nil {
			*text = message(reason)
		}
	})
	return resp
}
