package broker

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/cluster/member"
)

// updateFeatures answers UpdateFeatures. Features have their level since the broker started, so it
// only confirms that. The level of a cluster can rise.
func updateFeatures(c *call, req *kmsg.UpdateFeaturesRequest) *kmsg.UpdateFeaturesResponse {
	resp := kmsg.NewPtrUpdateFeaturesResponse()
	err := c.access.mayCluster(kmsg.ACLOperationAlter)
	for _, u := range req.FeatureUpdates {
		if err == nil && req.Version >= 1 && (u.UpgradeType < 1 || u.UpgradeType > 3) {
			err = refusal.New(errorcode.InvalidUpdateVersion,
				"the types of updates are 1 (upgrade), 2 and 3 (safe and unsafe downgrade)")
		}
		if err == nil && c.cluster != nil && u.Feature == member.Feature {
			err = c.raiseLevel(u.MaxVersionLevel, req.ValidateOnly)
		} else if err == nil {
			err = c.topology.checkLevel(u.Feature, u.MaxVersionLevel)
		}
	}
	resp.ErrorCode, resp.ErrorMessage = refusal.CodeOf(err), message(err)
	if err == nil && req.Version < 2 { // newer versions have no results for single features
		for _, u := range req.FeatureUpdates {
			r := kmsg.NewUpdateFeaturesResponseResult()
			r.Feature = u.Feature
			resp.Results = append(resp.Results, r)
		}
	}
	return resp
}

// checkLevel returns an error if a feature does not have this level.
func (t *topology) checkLevel(name string, level int16) error {
	for _, f := range t.features() {
		if f.name == name && f.use == level {
			return nil
		} else if f.name == name {
			return refusal.New(errorcode.InvalidUpdateVersion,
				fmt.Sprintf("%s is %d as long as the broker runs", name, f.use))
		}
	}
	return refusal.New(errorcode.InvalidUpdateVersion, fmt.Sprintf("the broker has no feature %q", name))
}
