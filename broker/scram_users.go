package broker

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/scram"
)

// scramByNumber has the mechanisms as requests name them.
var scramByNumber = map[int8]scram.Mechanism{1: scram.SHA256, 2: scram.SHA512}

// errNoUser is returned for users and credentials that are not stored.
var errNoUser = &refusal{errorcode.ResourceNotFound, "there is no such user, or it has no such credential"}

// describeUsers answers DescribeUserScramCredentials: which users have which mechanisms.
func describeUsers(c *call, req *kmsg.DescribeUserSCRAMCredentialsRequest) *kmsg.DescribeUserSCRAMCredentialsResponse {
	resp := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	if err := c.mayCluster(kmsg.ACLOperationDescribe); err != nil {
		resp.ErrorCode, resp.ErrorMessage = codeOf(err), message(err)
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
		stored := (*c.users.stored.Load())[name]
		switch {
		case names[name] > 1:
			err = &refusal{errorcode.DuplicateResource, "the request has the user twice"}
		case stored == nil:
			err = errNoUser
		}
		a.ErrorCode, a.ErrorMessage = codeOf(err), message(err)
		for _, number := range slices.Sorted(maps.Keys(scramByNumber)) {
			if credential, found := stored[scramByNumber[number].Name]; found && err == nil {
				x := kmsg.NewDescribeUserSCRAMCredentialsResponseResultCredentialInfo()
				x.Mechanism, x.Iterations = number, int32(credential.Iterations)
				a.CredentialInfos = append(a.CredentialInfos, x)
			}
		}
		resp.Results = append(resp.Results, a)
	}
	return resp
}

// alterUsers answers AlterUserScramCredentials, which makes and deletes users and changes their
// passwords.
func alterUsers(c *call, req *kmsg.AlterUserSCRAMCredentialsRequest) *kmsg.AlterUserSCRAMCredentialsResponse {
	denied := c.mayCluster(kmsg.ACLOperationAlter)
	edits, names := map[string][]func(credentials) error{}, []string{}
	seen := map[string]map[int8]bool{}
	edit := func(name string, mechanism int8, do func(credentials) error) {
		if seen[name] == nil {
			seen[name], names = map[int8]bool{}, append(names, name)
		}
		if seen[name][mechanism] {
			do = func(credentials) error {
				return &refusal{errorcode.DuplicateResource, "the request changes the credential twice"}
			}
		}
		seen[name][mechanism] = true
		edits[name] = append(edits[name], do)
	}
	for _, x := range req.Deletions {
		edit(x.Name, x.Mechanism, func(all credentials) error {
			m, known := scramByNumber[x.Mechanism]
			if _, found := all[m.Name]; !known || !found {
				return errNoUser
			}
			delete(all, m.Name)
			return nil
		})
	}
	for _, x := range req.Upsertions {
		edit(x.Name, x.Mechanism, func(all credentials) error { return setCredential(all, &x) })
	}
	resp := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	for _, name := range names {
		err := denied
		if err == nil {
			err = c.users.change(c.ctx, name, func(all credentials) error {
				for _, do := range edits[name] {
					if err := do(all); err != nil {
						return err
					}
				}
				return nil
			})
		}
		a := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		a.User, a.ErrorCode, a.ErrorMessage = name, codeOf(err), message(err)
		resp.Results = append(resp.Results, a)
	}
	return resp
}

// setCredential adds a credential that a client has made from a password.
func setCredential(all credentials, x *kmsg.AlterUserSCRAMCredentialsRequestUpsertion) error {
	m, known := scramByNumber[x.Mechanism]
	bad := ""
	switch {
	case !known:
		return &refusal{errorcode.UnsupportedSASLMechanism, "there is no such mechanism"}
	case x.Name == "":
		bad = "the user has no name"
	case x.Iterations < scram.IterationsMin || x.Iterations > scram.IterationsMax:
		bad = "the number of iterations must be 4096 to 16384"
	case len(x.Salt) == 0 || len(x.SaltedPassword) == 0:
		bad = "the salt or the password is empty"
	}
	if bad != "" {
		return &refusal{errorcode.UnacceptableCredential, bad}
	}
	all[m.Name] = m.FromSalted(x.SaltedPassword, slices.Clone(x.Salt), int(x.Iterations))
	return nil
}
