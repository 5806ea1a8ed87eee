package bench

import "testing"

func TestCPUModel(t *testing.T) {
	for text, want := range map[string]string{
		"processor\t: 0\nmodel name\t: AMD EPYC 9R14\nflags\t: fpu\n\nprocessor\t: 1\nmodel name\t: other\n": "AMD EPYC 9R14",
		"processor\t: 0\nCPU implementer\t: 0x41\nCPU part\t: 0xd40\n\nprocessor\t: 1\n":                     "0x41 0xd40",
		"": "",
	} {
		if got := cpuModel(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestField(t *testing.T) {
	text := "rchar: 12\nwchar: 3456\nVmRSS:\t  78 kB\nbad: x\n"
	for name, want := range map[string]int64{"wchar:": 3456, "rchar:": 12, "VmRSS:": 78, "bad:": 0, "none:": 0} {
		if got := field(text, name); got != want {
			t.Errorf("%s %d, want %d", name, got, want)
		}
	}
}

func TestMachine_XeonsOfOneName(t *testing.T) {
	xeon := func(model string) *Machine {
		one := "processor\t: 0\ncpu family\t: 6\nmodel\t\t: " + model + "\nmodel name\t: Xeon\nstepping\t: 2\ncpu MHz\t\t: 2100.000\n\n"
		return &Machine{CPU: cpuModel(one + one), CPUGeneration: cpuGeneration(one + one)}
	}
	if got, want := xeon("207").Processor(), "Xeon (family 6, model 207, stepping 2)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if changes := machineChanges(xeon("85"), xeon("207")); len(changes) != 1 {
		t.Errorf("two generations differ in %v", changes)
	}
	earlier := &Machine{CPU: "Xeon"}
	if changes := machineChanges(earlier, xeon("207")); changes != nil || earlier.Processor() != "Xeon" {
		t.Errorf("the %q of an earlier report differs in %v", earlier.Processor(), changes)
	}
}
