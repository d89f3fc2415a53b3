package schemes

import "strings"

// Foreign is the diagnostic for the URL of an object store that has no scheme here. Problem continues a sentence about the URL.
type Foreign struct{ Problem, Hint string }

var (
	azureStorage = Foreign{
		"is in Azure Storage, which is not supported",
		"mount the container and name its directory, or copy the data to a bucket of S3 or Google",
	}
	hadoopS3 = Foreign{"has Hadoop's scheme for S3", "write s3:// instead"}
)

// foreign has the schemes that other tools use for object stores.
var foreign = map[string]Foreign{
	"gcs": {"has another scheme for Google Cloud Storage", "write gs:// instead"}, "s3a": hadoopS3, "s3n": hadoopS3,
	"az": azureStorage, "azure": azureStorage, "abfs": azureStorage, "abfss": azureStorage, "wasb": azureStorage, "wasbs": azureStorage,
}

// LookupForeign returns the diagnostic for a URL, if it has such a scheme.
func LookupForeign(rawURL string) (Foreign, bool) {
	name, _, isURL := strings.Cut(rawURL, "://")
	f, ok := foreign[strings.ToLower(name)]
	return f, ok && isURL
}
