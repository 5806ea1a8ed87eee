package s3bucket

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/oncelog/oncelog/log/bucket"
)

var errNotS3 = errors.New("the response is not an S3 listing: check the endpoint")

// meaning is what an error code of S3 means for the caller.
type meaning struct {
	kind   error // nil: the error may be temporary
	advice string
	keys   bool // other credentials may help
}

var (
	wrongKeys   = meaning{bucket.ErrDenied, "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the AWS profile", true}
	expiredKeys = meaning{bucket.ErrDenied, "renew the temporary credentials", true}
	wrongRegion = meaning{kind: bucket.ErrNoBucket, advice: "set AWS_REGION to the region of the bucket"}
	wrongBucket = meaning{kind: bucket.ErrNoBucket, advice: "create the bucket, or check its name and the endpoint"}
)

// meanings has the codes from "Error responses" in the API reference of Amazon S3 that the status does not explain.
var meanings = map[string]meaning{
	"NoSuchKey":    {kind: bucket.ErrNotFound},
	"NoSuchBucket": wrongBucket, "InvalidBucketName": wrongBucket,
	"InvalidAccessKeyId": wrongKeys, "SignatureDoesNotMatch": wrongKeys,
	"ExpiredToken": expiredKeys, "InvalidToken": expiredKeys, "TokenRefreshRequired": expiredKeys,
	"PermanentRedirect": wrongRegion, "AuthorizationHeaderMalformed": wrongRegion, "IllegalLocationConstraintException": wrongRegion,
	"RequestTimeTooSkewed": {advice: "correct the clock of this machine"},
	"InvalidObjectState":   {advice: "restore the object from the archive, and remove the lifecycle rule that moved it there"},
}

func meaningOf(code string, status int) meaning {
	if m, found := meanings[code]; found {
		return m
	}
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusMethodNotAllowed: // the last from a server that only reads
		return meaning{bucket.ErrDenied,
			"the credentials need s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject for this prefix", true}
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return meaning{kind: bucket.ErrThrottled}
	case http.StatusMovedPermanently:
		return wrongRegion
	}
	return meaning{}
}

// failed returns the error of an operation on a name, or nil if err is nil.
func (b *Bucket) failed(operation, name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %v/%s: %w", operation, b, name, b.translate(err))
}

// translate turns an error of the SDK into one of package bucket, with advice. It notes rejected credentials.
func (b *Bucket) translate(err error) error {
	if noKeys, ok := errors.AsType[*keysError](err); ok {
		return noKeys
	}
	if unknown, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("the server is not trusted: %w; set AWS_CA_BUNDLE to the PEM file of its certificate authority", unknown)
	}
	if unsent, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("the request to the server has failed: %w", unsent.Err)
	}
	response, ok := errors.AsType[*smithyhttp.ResponseError](err)
	if !ok {
		return err
	}
	var code string
	said := response.Err.Error()
	if refusal, ok := errors.AsType[smithy.APIError](err); ok {
		code = refusal.ErrorCode()
		said = strings.TrimRight(code+": "+refusal.ErrorMessage(), ".: ")
	}
	m := meaningOf(code, response.HTTPStatusCode())
	if m.keys {
		b.keys.rejected.Store(true)
	}
	text := fmt.Sprintf("status %d, %s", response.HTTPStatusCode(), shorten(said))
	if code == "AccessDenied" && strings.Contains(strings.ToLower(said), "kms") {
		text += "; allow kms:GenerateDataKey and kms:Decrypt for the bucket's key"
	} else if m.advice != "" {
		text += "; " + m.advice
	}
	if region := response.Response.Header.Get("X-Amz-Bucket-Region"); region != "" && m == wrongRegion {
		text += ", which is " + shorten(region)
	}
	if m.kind == nil {
		return errors.New(text)
	}
	return fmt.Errorf("%w: %s", m.kind, text)
}

// hasCode reports whether the server has refused a request with an error code.
func hasCode(err error, code string) bool {
	refusal, ok := errors.AsType[smithy.APIError](err)
	return ok && refusal.ErrorCode() == code
}

// hasStatus reports whether the server has refused a request with an HTTP status.
func hasStatus(err error, status int) bool {
	response, ok := errors.AsType[*smithyhttp.ResponseError](err)
	return ok && response.HTTPStatusCode() == status
}

const quotedBytesMax = 400

// shorten limits a text from another program, and puts it on one line.
func shorten(text string) string {
	if len(text) > quotedBytesMax {
		text = strings.ToValidUTF8(text[:quotedBytesMax], "") + "…"
	}
	return strings.Join(strings.Fields(text), " ")
}
