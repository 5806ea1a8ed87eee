package membership

// Code is an error code of Kafka's protocol.
type Code int16

// The codes that groups answer.
const (
	OK                       Code = 0
	Unknown                  Code = -1
	CoordinatorNotAvailable  Code = 15
	IllegalGeneration        Code = 22
	InconsistentProtocol     Code = 23
	InvalidGroupID           Code = 24
	UnknownMemberID          Code = 25
	InvalidSessionTimeout    Code = 26
	RebalanceInProgress      Code = 27
	UnsupportedVersion       Code = 35
	InvalidRequest           Code = 42
	NonEmptyGroup            Code = 68
	GroupIDNotFound          Code = 69
	MemberIDRequired         Code = 79
	GroupMaxSizeReached      Code = 81
	FencedInstanceID         Code = 82
	FencedMemberEpoch        Code = 110
	UnreleasedInstanceID     Code = 111
	UnsupportedAssignor      Code = 112
	StaleMemberEpoch         Code = 113
	InvalidRegularExpression Code = 128
)
