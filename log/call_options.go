package log

import "fmt"

// The options of single calls are checked here, for the store too. Code below these checks compares
// with one constant, so an unknown value would silently act as the weakest one.

// check returns an ErrInvalidOptions unless d is one of the constants.
func (d Durability) check() error {
	if d > DurabilityFsync {
		return unknownValue("Durability", uint8(d), "DurabilityDefault, DurabilityOS or DurabilityFsync")
	}
	return nil
}

// check returns an ErrInvalidOptions unless i is one of the constants.
func (i Isolation) check() error {
	if i > ReadUncommitted {
		return unknownValue("Isolation", uint8(i), "ReadUncommitted or ReadCommitted")
	}
	return nil
}

// check returns an ErrInvalidOptions unless f is one of the constants.
func (f Frontier) check() error {
	switch f {
	case FrontierLogStart, FrontierLastStable, FrontierHighWatermark, FrontierLogEnd, FrontierDurable:
		return nil
	}
	return unknownValue("the Frontier", uint8(f), "FrontierLogStart, FrontierLastStable, FrontierHighWatermark, FrontierLogEnd or FrontierDurable")
}

// isValid reports whether every option has a known value. Unlike invalid, it is inlined.
func (o *AppendOptions) isValid() bool {
	return o.Durability <= DurabilityFsync && o.Origin <= OriginCoordinator && o.Reserve <= ReserveAll
}

// invalid returns the error for options that are not valid.
func (o *AppendOptions) invalid() error {
	switch {
	case o.Origin > OriginCoordinator:
		return unknownValue("Origin", uint8(o.Origin), "OriginClient or OriginCoordinator")
	case o.Reserve > ReserveAll:
		return unknownValue("Reserve", uint8(o.Reserve), "ReserveNone, ReserveQuarter, ReserveHalf or ReserveAll")
	}
	return o.Durability.check()
}

func unknownValue(option string, value uint8, want string) error {
	return fmt.Errorf("%w: %s is %d, want %s", ErrInvalidOptions, option, value, want)
}

// CheckDurability returns an ErrInvalidOptions for an unknown mode. It needs no log.
func (inside) CheckDurability(d Durability) error { return d.check() }

// CheckIsolation returns an ErrInvalidOptions for an unknown level. It needs no log.
func (inside) CheckIsolation(i Isolation) error { return i.check() }
