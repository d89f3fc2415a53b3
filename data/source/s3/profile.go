package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"gopkg.in/ini.v1"
)

// profile is a profile in the configuration files of AWS's tools.
type profile struct {
	name                string
	required            bool // it was selected by name, so it must exist
	config, credentials string
}

// sharedProfile returns a profile in the files that AWS's own tools read.
func sharedProfile(name string) profile {
	home, _ := os.UserHomeDir() // without a home directory, only the variables name files
	name = cmp.Or(name, os.Getenv("AWS_PROFILE"), "default")
	return profile{
		name: name, required: name != "default",
		config:      cmp.Or(os.Getenv("AWS_CONFIG_FILE"), filepath.Join(home, ".aws", "config")),
		credentials: cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), filepath.Join(home, ".aws", "credentials")),
	}
}

// fromProfile returns the credentials of the profile. Left alone, the SDK would skip unreadable files, and
// request the machine's role for a profile without credentials.
func (c *credentialChain) fromProfile(ctx context.Context) (aws.Credentials, error) {
	p := c.profile
	var existing []any // a home directory that the agent cannot enter has none
	for _, path := range []string{p.config, p.credentials} {
		if _, err := os.Stat(path); err == nil {
			existing = append(existing, path)
		} else if p.required && p.config == p.credentials {
			return aws.Credentials{}, err
		}
	}
	files, err := ini.LoadSources(ini.LoadOptions{
		SkipUnrecognizableLines: true, PreserveSurroundedQuote: true, IgnoreInlineComment: true, IgnoreContinuation: true,
	}, []byte{}, existing...)
	if err != nil {
		return aws.Credentials{}, err
	}
	value := func(profile, key string) string {
		return cmp.Or(files.Section(profile).Key(key).Value(), files.Section("profile "+profile).Key(key).Value())
	}
	// The SDK misses the first section of a file that begins with a byte order mark.
	written := aws.Credentials{
		AccessKeyID: value(p.name, "aws_access_key_id"), SecretAccessKey: value(p.name, "aws_secret_access_key"),
		SessionToken: value(p.name, "aws_session_token"),
	}
	shared, err := config.LoadSharedConfigProfile(ctx, p.name, func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles, o.CredentialsFiles = []string{p.config}, []string{p.credentials}
	})
	if _, ok := err.(config.SharedConfigProfileNotExistError); ok { //nolint:errorlint // if wrapped, it is about a source_profile
		paths := slices.Compact([]string{p.config, p.credentials})
		missing := fmt.Sprintf("there is no profile %q in %s", p.name, strings.Join(paths, " or "))
		if written.HasKeys() {
			return written, nil
		}
		if p.required {
			return aws.Credentials{}, errors.New(missing)
		}
		return aws.Credentials{}, unconfiguredError(missing)
	}
	if err != nil {
		return aws.Credentials{}, err
	}
	source := &shared // the profile whose credentials assume the roles of the others
	for source.Source != nil {
		source = source.Source
	}
	metadata := slices.Contains(c.providers, InstanceRole) ||
		source.CredentialSource == "EcsContainer" && slices.Contains(c.providers, containerRole)
	login := ""
	switch {
	case source.Credentials.HasKeys() && shared.RoleARN == "":
		return source.Credentials, nil
	case source.Credentials.HasKeys(), source.WebIdentityTokenFile != "", source.CredentialSource == "Environment":
	case source.CredentialSource != "" && !metadata:
		return aws.Credentials{}, fmt.Errorf("profile %q has credential_source = %s, which needs %q in credentials",
			source.Profile, source.CredentialSource, InstanceRole)
	case source.CredentialSource != "":
	case source.LoginSession != "":
		login = "aws login"
	case cmp.Or(source.SSOSessionName, source.SSOStartURL, source.SSOAccountID, source.SSORoleName, source.SSORegion) != "":
		login = "aws sso login"
	case source.CredentialProcess != "" && shared.RoleARN == "":
		return hideProcessOutput(processProvider(source.CredentialProcess, value(p.name, "credential_process")).Retrieve(ctx))
	case source.CredentialProcess != "":
	case shared.RoleARN != "":
		return aws.Credentials{}, fmt.Errorf("profile %q has role_arn, but neither source_profile nor credential_source", source.Profile)
	case written.HasKeys():
		return written, nil
	default:
		return aws.Credentials{}, unconfiguredError(fmt.Sprintf("profile %q has no credentials", p.name))
	}
	loaded, err := config.LoadDefaultConfig(ctx,
		config.WithSharedConfigProfile(p.name), config.WithSharedConfigFiles([]string{p.config}),
		config.WithSharedCredentialsFiles([]string{p.credentials}), config.WithDefaultRegion("us-east-1"),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // "auto" would query the metadata address
		config.WithHTTPClient(c.client(true)),
		config.WithEndpointCredentialOptions(c.containerOptions), config.WithEC2RoleCredentialOptions(c.instanceOptions))
	if err != nil {
		return aws.Credentials{}, err
	}
	got, err := hideProcessOutput(loaded.Credentials.Retrieve(ctx))
	if err != nil && login != "" {
		err = loginError{error: err, command: login, profile: source.Profile}
	}
	return got, err
}

// loginError is the failure of a profile whose credentials come from a login, which expires.
type loginError struct {
	error
	command, profile string
}

func (e loginError) Unwrap() error { return e.error }

// processProvider runs a credential_process, given as the SDK has parsed it and as it is written. The SDK removes quotes
// at both ends of a value, and needs a shell, which a container image may not have.
func processProvider(parsed, written string) aws.CredentialsProvider {
	command := parsed
	if len(written) > 2 && written[1:len(written)-1] == parsed {
		command = written
	}
	return processcreds.NewProviderCommand(processcreds.NewCommandBuilderFunc(func(ctx context.Context) (*exec.Cmd, error) {
		args := []string{"sh", "-c", command}
		if _, err := exec.LookPath("sh"); err != nil {
			args = strings.Fields(parsed)
		}
		if len(args) == 0 {
			return nil, errors.New("credential_process is empty")
		}
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Stderr, cmd.WaitDelay = os.Stderr, roleTimeout
		return cmd, nil
	}))
}

// hideProcessOutput replaces errors that may quote the output of a credential_process. It contains secrets, and the
// error is shown with the job.
func hideProcessOutput(got aws.Credentials, err error) (aws.Credentials, error) {
	_, process := errors.AsType[*processcreds.ProviderError](err)
	_, exited := errors.AsType[*exec.ExitError](err)
	_, notFound := errors.AsType[*exec.Error](err)
	_, notStarted := errors.AsType[*os.PathError](err)
	if process && !exited && !notFound && !notStarted {
		err = errors.New("credential_process did not print JSON with Version 1, AccessKeyId and SecretAccessKey")
	}
	return got, err
}
