package settings

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/textfile"
)

// Module is an entry of Java's configuration of logins (JAAS):
//
//	class required|requisite|sufficient|optional name=value … ;
type Module struct {
	Class   string
	Options map[string]string
}

// Module reads a value of sasl.jaas.config, which has one module. It reports false if the value is
// empty or wrong. Text that only a lenient scanner reads gets a warning, since Kafka refuses it.
func (v Value) Module() (Module, bool) {
	if v.Text == "" {
		return Module{}, false
	}
	m, err := readModule(v.Text, false)
	if err != nil {
		m, err = readModule(v.Text, true)
	}
	switch inKafka, errKafka := readModule(v.inImage(), false); {
	case err != nil && errKafka != nil:
		v.Refuse("%v", errKafka)
		return Module{}, false
	case err != nil:
		return inKafka, true
	case errKafka != nil:
		v.Warn("is accepted, but check that it is complete: for Kafka it %v", errKafka)
	case !maps.Equal(m.Options, inKafka.Options):
		v.WarnOfEscapes()
	}
	return m, true
}

func readModule(text string, lenient bool) (Module, error) {
	modules, err := (&scanner{text: []rune(text), lenient: lenient}).modules(tokenEnd)
	if err != nil {
		return Module{}, fmt.Errorf("is wrong %w", err)
	}
	if len(modules) != 1 {
		return Module{}, fmt.Errorf("has %d login modules, want one", len(modules))
	}
	return modules[0], nil
}

// ReadJAAS reads a file with modules, by the names of their sections:
//
//	name { module … };
func ReadJAAS(file string) (map[string][]Module, error) {
	content, err := ReadFile(file)
	if err != nil {
		return nil, err
	}
	sections, err := (&scanner{text: []rune(string(textfile.Decode(content)))}).sections()
	if err != nil {
		return nil, fmt.Errorf("%s is wrong %w", file, err)
	}
	return sections, nil
}

func (s *scanner) sections() (map[string][]Module, error) {
	sections := map[string][]Module{}
	for {
		name, err := s.expect("want the name of a section", tokenText, tokenEnd)
		if err != nil {
			return nil, err
		}
		if name.kind == tokenEnd {
			return sections, nil
		}
		if _, twice := sections[name.text]; twice {
			return nil, s.errorAt(name.pos, "there is an earlier section with this name")
		}
		if _, err := s.expect("want { after the name of a section", '{'); err != nil {
			return nil, err
		}
		if sections[name.text], err = s.modules('}'); err != nil {
			return nil, err
		}
		if _, err := s.expect("want ; after a section", ';'); err != nil {
			return nil, err
		}
	}
}

// modules reads modules, and the token that ends them.
func (s *scanner) modules(end rune) (list []Module, err error) {
	for {
		class, err := s.expect("want the class of a login module", tokenText, end)
		if err != nil || class.kind == end {
			return list, err
		}
		const wantFlag = "want required, requisite, sufficient or optional after the class"
		flag, err := s.expect(wantFlag, tokenText)
		if err != nil {
			return nil, err
		}
		if !slices.Contains([]string{"required", "requisite", "sufficient", "optional"}, strings.ToLower(flag.text)) {
			return nil, s.errorAt(flag.pos, wantFlag)
		}
		options, err := s.options()
		if err != nil {
			return nil, err
		}
		list = append(list, Module{class.text, options})
	}
}

// options reads the options of a module, and the semicolon behind them.
func (s *scanner) options() (map[string]string, error) {
	const quote = "; put a name or value with special characters in quotes"
	options := map[string]string{}
	for {
		if s.skipSpace(); s.lenient && s.pos == len(s.text) {
			return options, nil
		}
		name, err := s.expect("want an option, or ; at the end"+quote, tokenText, ';')
		if err != nil || name.kind == ';' {
			return options, err
		}
		if _, err := s.expect("want = after the name of an option"+quote, '='); err != nil {
			return nil, err
		}
		s.inValue = true
		value, err := s.expect("want a value"+quote, tokenText)
		s.inValue = false
		if err != nil {
			return nil, err
		}
		options[name.text] = value.text
	}
}

// expect returns the next token, or an error if it has none of the kinds.
func (s *scanner) expect(problem string, kinds ...rune) (token, error) {
	t, err := s.next()
	if err == nil && !slices.Contains(kinds, t.kind) {
		err = s.errorAt(t.pos, problem)
	}
	return t, err
}
