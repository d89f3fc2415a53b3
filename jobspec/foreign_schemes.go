package jobspec

// foreignScheme is the diagnostic for the URL of an object store that has no scheme here.
type foreignScheme struct{ problem, hint string }

var (
	googleStorage = foreignScheme{
		"is in Google Cloud Storage, which works through its S3 API",
		`write s3:// instead, and set endpoint = "https://storage.googleapis.com" and an HMAC key in the clients' s3 block`,
	}
	azureStorage = foreignScheme{
		"is in Azure Storage, which is not supported",
		"mount the container on the clients and use file://, or copy the data to an S3 bucket",
	}
	hadoopS3 = foreignScheme{"has Hadoop's scheme for S3", "write s3:// instead"}
)

// foreignSchemes has the schemes that other tools use for object stores.
var foreignSchemes = map[string]foreignScheme{
	"gs": googleStorage, "gcs": googleStorage, "s3a": hadoopS3, "s3n": hadoopS3,
	"az": azureStorage, "azure": azureStorage, "abfs": azureStorage, "abfss": azureStorage, "wasb": azureStorage, "wasbs": azureStorage,
}
