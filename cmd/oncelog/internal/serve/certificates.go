package serve

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/admin"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/keystore"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// certificates lists every certificate that the process uses. The configuration fills it before the start.
type certificates struct {
	fixed []admin.Certificate
	files []*keyFile
}

// add adds certificates that stay the same while the process runs.
func (c *certificates) add(use admin.CertificateUse, listener string, list []*x509.Certificate) {
	for _, one := range list {
		c.fixed = append(c.fixed, admin.Certificate{Certificate: one, Use: use, Listener: listener})
	}
}

// all returns the certificates that are in use now. It is safe for concurrent use.
func (c *certificates) all() []admin.Certificate {
	now := certificates{fixed: slices.Clone(c.fixed)}
	for _, f := range c.files {
		pair, _ := f.current() // check logs the error
		now.add(admin.UseListener, f.listener, keystore.Chain(pair))
	}
	return now.fixed
}

// Certificates are checked every minute, and a problem that lasts is logged again every day.
const (
	certificateCheck    = time.Minute
	certificateReminder = 24 * time.Hour
)

// watch logs the problems of the certificates, at once and then until stop is called.
func (c *certificates) watch(logger *slog.Logger) (stop func()) {
	logged := c.check(logger, nil)
	ctx, stop := context.WithCancel(context.Background())
	go func() { // ends with ctx
		tick := time.NewTicker(certificateCheck)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				logged = c.check(logger, logged)
			}
		}
	}()
	return stop
}

// check logs the problems that are new or due again. It takes and returns when each one was logged.
func (c *certificates) check(logger *slog.Logger, before map[string]time.Time) map[string]time.Time {
	now, logged := time.Now(), map[string]time.Time{}
	isDue := func(problem string) bool {
		if logged[problem] = before[problem]; now.Sub(before[problem]) < certificateReminder {
			return false
		}
		logged[problem] = now
		return true
	}
	for _, one := range c.all() {
		problem, level := one.Problem(now), slog.LevelWarn
		if !one.Valid(now) {
			level = slog.LevelError
		}
		if problem != "" && isDue(problem+one.Place()+string(one.Signature)) {
			logger.Log(context.Background(), level, "a certificate "+problem, "in", one.Place(), "subject", one.Name(), "serial", one.Serial(),
				"valid_from", one.NotBefore, "valid_until", one.NotAfter, "advice", one.Advice())
		}
	}
	for _, f := range c.files {
		if _, err := f.current(); err != nil && isDue(f.listener+err.Error()) {
			logger.Warn("a key store cannot be read again, so its listener keeps the last certificate", "listener", f.listener, "file", f.name, "error", err)
		}
	}
	return logged
}

// keyFile is the key store of a listener. A file that was replaced is read again.
type keyFile struct {
	name, listener string
	passwords      keystore.Passwords

	mu   sync.Mutex
	last *tls.Certificate
	read os.FileInfo // of the file that last is from; nil: not known
}

// current returns the key and certificates of the file. If it cannot be read, as while it is being
// written, current returns the last ones with the error.
func (f *keyFile) current() (*tls.Certificate, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	info, err := os.Stat(f.name)
	if err != nil || !info.Mode().IsRegular() || f.read != nil && os.SameFile(info, f.read) && info.ModTime().Equal(f.read.ModTime()) {
		return f.last, err // a pipe can be read only once
	}
	pair, err := settings.ReadKeyStore(f.name, f.passwords)
	if err == nil {
		f.last, f.read = &pair, info
	}
	return f.last, err
}

// certificate implements tls.Config.GetCertificate.
func (f *keyFile) certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	pair, _ := f.current() // certificates.check logs the error
	return pair, nil
}
