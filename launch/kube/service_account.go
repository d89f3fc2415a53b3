package kube

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
)

const accountDir = "/var/run/secrets/kubernetes.io/serviceaccount/"

// serviceAccount is the transport of a launcher in a pod, whose image has no kubectl. It reaches only resources of the core API.
type serviceAccount struct {
	client *http.Client
	base   string // the URL of the namespace
}

// findServiceAccount returns nil outside of a pod that has one.
func findServiceAccount() *serviceAccount {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	name, err := os.ReadFile(accountDir + "namespace")
	ca, _ := os.ReadFile(accountDir + "ca.crt") // then it has no certificates
	roots := x509.NewCertPool()
	if host == "" || err != nil || !roots.AppendCertsFromPEM(ca) {
		return nil
	}
	return &serviceAccount{
		client: &http.Client{Timeout: callTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
		base:   fmt.Sprintf("https://%s/api/v1/namespaces/%s/", net.JoinHostPort(host, port), bytes.TrimSpace(name)),
	}
}

func (a *serviceAccount) call(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	token, err := os.ReadFile(accountDir + "token") // the kubelet renews it
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, method, a.base+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+string(bytes.TrimSpace(token)))
	req.Header.Set("Content-Type", "application/json")
	resp, err := a.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	reply, err := io.ReadAll(resp.Body)
	isGone := method == http.MethodDelete && resp.StatusCode == http.StatusNotFound
	if err != nil || resp.StatusCode < http.StatusMultipleChoices || isGone {
		return reply, err
	}
	var status reason
	_ = json.Unmarshal(reply, &status) // a proxy may have responded
	return nil, errors.New(errorPrefix.ReplaceAllString(cmp.Or(status.Message, resp.Status), ""))
}

func (a *serviceAccount) create(ctx context.Context, isDryRun bool, objects ...object) (reply []byte, _ error) {
	query := "?fieldValidation=Strict"
	if isDryRun {
		query += "&dryRun=All"
	}
	for _, x := range objects {
		body, err := json.Marshal(x)
		if err == nil {
			reply, err = a.call(ctx, http.MethodPost, strings.ToLower(fmt.Sprint(x["kind"]))+"s"+query, body)
		}
		if err != nil {
			return nil, err
		}
	}
	return reply, nil
}

func (a *serviceAccount) list(ctx context.Context, resource, labels, fields string) ([]byte, error) {
	return a.call(ctx, http.MethodGet, resource+"?"+url.Values{"labelSelector": {labels}, "fieldSelector": {fields}}.Encode(), nil)
}

func (a *serviceAccount) remove(ctx context.Context, resource string, names ...string) error {
	for _, name := range names {
		if _, err := a.call(ctx, http.MethodDelete, resource+"/"+name, nil); err != nil {
			return err
		}
	}
	return nil
}
