package level

import "errors"

// ErrNewer is wrapped by the errors about stored data in the format of a later release. Such data is not corrupt, and must stay.
var ErrNewer = errors.New("a newer release has written it")
