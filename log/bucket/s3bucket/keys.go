package s3bucket

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/smithy-go/logging"

	"github.com/oncelog/oncelog/log/bucket"
)

// processExpiryWindow is how long before their expiry the credentials of a credential_process are renewed, so that they
// do not expire on the way to the server. The SDK would use them to the end.
//
// All other sources keep the SDK's own window. That is long enough to repeat a renewal that has failed, which the SDK
// does only after a minute or more, and any window that is configured replaces it.
const processExpiryWindow = time.Minute

// loadConfig reads the SDK's configuration. Its HTTP client, which is for credentials, has a timeout: the SDK
// never cancels a request for credentials, and all later requests wait for it.
func loadConfig(ctx context.Context) (aws.Config, error) {
	client := awshttp.NewBuildableClient().WithTimeout(stallMax)
	options := []func(*config.LoadOptions) error{
		config.WithLogger(logging.Nop{}),
		config.WithHTTPClient(client),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = client }),
	}
	c, err := config.LoadDefaultConfig(ctx, options...)
	if err == nil && aws.IsCredentialsProvider(c.Credentials, (*processcreds.Provider)(nil)) {
		// The source is known only after loading, and its window can be set only while loading.
		window := config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = processExpiryWindow })
		c, err = config.LoadDefaultConfig(ctx, append(options, window)...)
	}
	if err != nil {
		return c, fmt.Errorf("read the AWS configuration: %w", err)
	}
	return c, nil
}

// reloadInterval is the least time between two reloads of the configuration.
const reloadInterval = 10 * time.Second

// keys provides the credentials. The SDK renews those of a role before they expire, but reads its files only once.
// So keys loads the configuration again after the server has rejected the credentials.
type keys struct {
	given bool // the provider is from Options, and is never replaced

	provider atomic.Pointer[aws.CredentialsProvider]
	rejected atomic.Bool
	reloaded atomic.Pointer[time.Time] // nil: never
}

func newKeys(given, configured aws.CredentialsProvider) *keys {
	k := &keys{given: given != nil}
	if k.given {
		configured = given
	}
	k.provider.Store(&configured)
	return k
}

// Retrieve implements aws.CredentialsProvider.
func (k *keys) Retrieve(ctx context.Context) (aws.Credentials, error) {
	if k.startReload() {
		c, err := loadConfig(ctx)
		if err != nil {
			return aws.Credentials{}, &keysError{err}
		}
		k.provider.Store(&c.Credentials)
		k.rejected.Store(false)
	}
	credentials, err := (*k.provider.Load()).Retrieve(ctx)
	if err != nil {
		k.rejected.Store(true)
		return credentials, &keysError{err}
	}
	return credentials, nil
}

// startReload reports whether the caller is to load the configuration again.
func (k *keys) startReload() bool {
	last := k.reloaded.Load()
	return !k.given && k.rejected.Load() && (last == nil || time.Since(*last) >= reloadInterval) &&
		k.reloaded.CompareAndSwap(last, new(time.Now()))
}

// keysError reports that there are no credentials.
type keysError struct{ cause error }

func (e *keysError) Unwrap() error {
	if e.isTemporary() {
		return nil
	}
	return bucket.ErrDenied
}

// statusError is the error of a server that has answered.
type statusError interface {
	error
	HTTPStatusCode() int
}

// isTemporary reports whether the source of the credentials has answered that it is overloaded or out of order.
func (e *keysError) isTemporary() bool {
	answer, ok := errors.AsType[statusError](e.cause)
	if !ok {
		return false
	}
	status := answer.HTTPStatusCode()
	return status >= http.StatusInternalServerError || status == http.StatusTooManyRequests
}

func (e *keysError) Error() string {
	if e.isTemporary() {
		return "the source of the credentials is unavailable: " + shorten(e.cause.Error())
	}
	if _, ok := errors.AsType[*processcreds.ProviderError](e.cause); ok { // Its text may quote the secret key.
		return bucket.ErrDenied.Error() + ": the credential_process of the AWS profile has failed, or its output is invalid"
	}
	return fmt.Sprintf("%v: there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "+
		"or give the process a profile or a role (%s)", bucket.ErrDenied, shorten(e.cause.Error()))
}
