package clusterchaos

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
)

// revokedMax is the longest time for which a deleted ACL may still work, as the manual states it. A
// changed password stops working at once.
const revokedMax = 3 * time.Second

// Each user has these rights. The second password replaces the first one, and the ACL is then deleted.
const (
	firstPassword  = "first password"
	secondPassword = "second password"
	readACL        = "ACL"
)

func rightName(kind, user string) string { return kind + " of " + user }

const never time.Duration = math.MaxInt64

// right is a password or an ACL. It is granted once, and revoked at most once.
type right struct {
	Granted  time.Duration // when the grant was acknowledged
	Revoking time.Duration // when the first request to revoke it was sent
	Revoked  time.Duration // when such a request was acknowledged
}

// attempt is one use of a right at one node. Its outcome is refused only for the errors after which
// clients give up.
type attempt struct {
	Right      string
	Node       int
	Begin, End time.Duration
	Outcome    outcome
}

var (
	errOldRight     = errors.New("a revoked right still works")
	errRightRefused = errors.New("a valid right is refused with a fatal error")
)

func (e *evidence) checkRights() error {
	for _, a := range e.attempts {
		var grace time.Duration
		if strings.HasPrefix(a.Right, readACL) {
			grace = revokedMax
		}
		switch r, known := e.rights[a.Right]; {
		case !known:
		case a.Outcome == done && a.Begin-grace > r.Revoked:
			return fmt.Errorf("%w, %v after the revocation: %+v", errOldRight, a.Begin-r.Revoked, a)
		case a.Outcome == refused && a.Begin > r.Granted && a.End < r.Revoking:
			return fmt.Errorf("%w, %v after the grant: %+v", errRightRefused, a.Begin-r.Granted, a)
		}
	}
	return nil
}
