package plant

// Bugs that show only while runs of the journal overlap.
const (
	// FlightsProven: a run claims to prove the runs that are still in flight.
	FlightsProven Bug = "run in flight counted as proven"
	// FlightUnsynced: a run in flight is reported without its sync.
	FlightUnsynced Bug = "run in flight not synced"
	// FlightRoomIgnored: a run in flight for which the disk had no space counts as written.
	FlightRoomIgnored Bug = "run in flight without room counted"
	// CutUnsynced: the runs into which a backlog is cut on many cores are reported without their syncs.
	CutUnsynced Bug = "run of a backlog not synced"
)

// Flights lists these bugs.
var Flights = []Bug{FlightsProven, FlightUnsynced, FlightRoomIgnored, CutUnsynced}
