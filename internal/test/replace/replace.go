// Package replace helps tests that give Store.ChangeTopic a whole configuration.
package replace

// With returns a function that replaces its argument with value.
func With[T any](value T) func(*T) error {
	return func(old *T) error {
		*old = value
		return nil
	}
}
