package broker

import (
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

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
