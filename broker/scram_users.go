package broker

import (
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/broker/internal/scram"
	"github.com/oncelog/oncelog/broker/internal/stored"
)

// scramByNumber has the mechanisms as requests name them.
var scramByNumber = map[int8]scram.Mechanism{1: scram.SHA256, 2: scram.SHA512}

// errNoUser is returned for users and credentials that are not stored.
var errNoUser = refusal.New(errorcode.ResourceNotFound, "there is no such user, or it has no such credential")

// describeUsers answers DescribeUserScramCredentials: which users have which mechanisms.
func describeUsers(c *call, req *kmsg.DescribeUserSCRAMCredentialsRequest) *kmsg.DescribeUserSCRAMCredentialsResponse {
	resp := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	if err := c.mayCluster(kmsg.ACLOperationDescribe); err != nil {
		resp.ErrorCode, resp.ErrorMessage = refusal.CodeOf(err), message(err)
		resp.Results = slices.Repeat([]kmsg.DescribeUserSCRAMCredentialsResponseResult{{ErrorCode: resp.ErrorCode, ErrorMessage: resp.ErrorMessage}}, len(req.Users))
		return resp
	}
	names := map[string]int{}
	for _, u := range req.Users {
		names[u.Name]++
	}
	if len(names) == 0 {
		for name := range *c.users.stored.Load() {
			names[name] = 1
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		a := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
		a.User = name
		var err error
		saved := (*c.users.stored.Load())[name]
		switch {
		case names[name] > 1:
			err = refusal.New(errorcode.DuplicateResource, "the request has the user twice")
		case saved == nil:
			err = errNoUser
		}
		a.ErrorCode, a.ErrorMessage = refusal.CodeOf(err), message(err)
		for _, number := range slices.Sorted(maps.Keys(scramByNumber)) {
			if credential, found := saved[scramByNumber[number].Name]; found && err == nil {
				x := kmsg.NewDescribeUserSCRAMCredentialsResponseResultCredentialInfo()
				x.Mechanism, x.Iterations = number, int32(credential.Iterations)
				a.CredentialInfos = append(a.CredentialInfos, x)
			}
		}
		resp.Results = append(resp.Results, a)
	}
	return resp
}

// userEdit changes the credential of one mechanism.
type userEdit struct {
	mechanism int8
	set       *kmsg.AlterUserSCRAMCredentialsRequestUpsertion // nil: the credential is deleted
}

// alterUsers answers AlterUserScramCredentials, which makes and deletes users and changes their
// passwords, in one change of the store.
func alterUsers(c *call, req *kmsg.AlterUserSCRAMCredentialsRequest) *kmsg.AlterUserSCRAMCredentialsResponse {
	edits := map[string][]userEdit{}
	for _, x := range req.Deletions {
		edits[x.Name] = append(edits[x.Name], userEdit{mechanism: x.Mechanism})
	}
	for i, x := range req.Upsertions {
		edits[x.Name] = append(edits[x.Name], userEdit{x.Mechanism, &req.Upsertions[i]})
	}
	refused := map[string]error{}
	failed := c.mayCluster(kmsg.ACLOperationAlter)
	if failed == nil {
		failed = c.users.change(c.ctx, func(all passwords) bool {
			for name, list := range edits {
				if c.users.fixed[name] != nil {
					refused[name] = refusal.New(errorcode.UnacceptableCredential,
						"the password of this user is in the configuration of the broker")
				} else if err := all.edit(name, list); err != nil {
					refused[name] = err
				}
			}
			return len(refused) < len(edits)
		})
	}
	resp := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	for _, name := range slices.Sorted(maps.Keys(edits)) {
		a, err := kmsg.NewAlterUserSCRAMCredentialsResponseResult(), cmp.Or(refused[name], failed)
		what := passwordSet
		if edits[name][0].set == nil {
			what = passwordDeleted
		}
		err = c.logChange(err, what, "user", name)
		a.User, a.ErrorCode, a.ErrorMessage = name, refusal.CodeOf(err), message(err)
		resp.Results = append(resp.Results, a)
	}
	return resp
}

// edit applies all edits of a user, or none. Kafka takes one edit of a user in a request, and
// answers any further one as a duplicate. Here a valid one for another mechanism is taken too.
func (p passwords) edit(name string, edits []userEdit) error {
	if name == "" || !stored.ValidText(name) {
		return refusal.New(errorcode.UnacceptableCredential, "the name of the user is empty, too long or not UTF-8")
	}
	next := credentials{}
	maps.Copy(next, p[name])
	for i, e := range edits {
		err := next.edit(e)
		if i > 0 && (err != nil || slices.ContainsFunc(edits[:i], func(other userEdit) bool { return other.mechanism == e.mechanism })) {
			return refusal.New(errorcode.DuplicateResource, "the request changes the user twice")
		}
		if err != nil {
			return err
		}
	}
	if p[name] = next; len(next) == 0 {
		delete(p, name)
	}
	return nil
}

func (c credentials) edit(e userEdit) error {
	m, known := scramByNumber[e.mechanism]
	_, found := c[m.Name]
	switch {
	case !known:
		return refusal.New(errorcode.UnsupportedSASLMechanism, "there is no such mechanism")
	case e.set == nil && !found:
		return errNoUser
	case e.set == nil:
		delete(c, m.Name)
	case e.set.Iterations < scram.IterationsMin || e.set.Iterations > scram.IterationsMax:
		return refusal.New(errorcode.UnacceptableCredential, "the number of iterations must be 4096 to 16384")
	case len(e.set.Salt) == 0 || len(e.set.SaltedPassword) == 0:
		return refusal.New(errorcode.UnacceptableCredential, "the salt or the password is empty")
	default:
		c[m.Name] = m.FromSalted(e.set.SaltedPassword, slices.Clone(e.set.Salt), int(e.set.Iterations))
	}
	return nil
}
