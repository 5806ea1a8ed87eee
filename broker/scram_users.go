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
	if err := c.access.mayCluster(kmsg.ACLOperationDescribe); err != nil {
		return describeUsersError(req, err)
	}
	names := map[string]int{}
	for _, u := range req.Users {
		names[u.Name]++
	}
	if len(names) == 0 {
		for _, name := range c.users.Names() {
			names[name] = 1
		}
	}
	resp := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	for _, name := range slices.Sorted(maps.Keys(names)) {
		a := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
		var err error
		if names[name] > 1 {
			err = refusal.New(errorcode.DuplicateResource, "the request has the user twice")
		} else {
			a.CredentialInfos, err = c.users.Describe(name)
		}
		a.User, a.ErrorCode, a.ErrorMessage = name, refusal.CodeOf(err), message(err)
		resp.Results = append(resp.Results, a)
	}
	return resp
}

// describeUsersError returns the response with an error for the request and for each of its users.
func describeUsersError(req *kmsg.DescribeUserSCRAMCredentialsRequest,
	reason error) *kmsg.DescribeUserSCRAMCredentialsResponse {
	resp := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	resp.ErrorCode, resp.ErrorMessage = refusal.CodeOf(reason), message(reason)
	one := []kmsg.DescribeUserSCRAMCredentialsResponseResult{{ErrorCode: resp.ErrorCode,
		ErrorMessage: resp.ErrorMessage}}
	resp.Results = slices.Repeat(one, len(req.Users))
	return resp
}

// alterUsers answers AlterUserScramCredentials, which creates and deletes users and changes their passwords.
func alterUsers(c *call, req *kmsg.AlterUserSCRAMCredentialsRequest) *kmsg.AlterUserSCRAMCredentialsResponse {
	var refused map[string]error
	failed := c.access.mayCluster(kmsg.ACLOperationAlter)
	if failed == nil {
		c.recordSafeguards(c.ctx, true)
		refused, failed = c.users.Alter(c.ctx, req)
	}
	return alteredUsers(req, func(name string, what changeKind) error {
		return c.audit.logChange(cmp.Or(refused[name], failed), what, "user", name)
	})
}

// alteredUsers returns the response that has the outcome for each user of a request, sorted by name.
func alteredUsers(req *kmsg.AlterUserSCRAMCredentialsRequest,
	outcome func(name string, what changeKind) error) *kmsg.AlterUserSCRAMCredentialsResponse {
	changes := map[string]changeKind{}
	for _, x := range req.Upsertions {
		changes[x.Name] = passwordSet
	}
	for _, x := range req.Deletions {
		changes[x.Name] = passwordDeleted
	}
	resp := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		a, err := kmsg.NewAlterUserSCRAMCredentialsResponseResult(), outcome(name, changes[name])
		a.User, a.ErrorCode, a.ErrorMessage = name, refusal.CodeOf(err), message(err)
		resp.Results = append(resp.Results, a)
	}
	return resp
}

func refuseDescribeUsers(_ *call, req *kmsg.DescribeUserSCRAMCredentialsRequest, reason *refusal.Error) reply {
	return ready(describeUsersError(req, reason))
}

func refuseAlterUsers(_ *call, req *kmsg.AlterUserSCRAMCredentialsRequest, reason *refusal.Error) reply {
	return ready(alteredUsers(req, func(string, changeKind) error { return reason }))
}
