// Manifests checks Kubernetes manifests as a cluster would: every field must exist in the types of its API. It also checks
// references within the files, which a cluster accepts and then waits for.
package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/json"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/yaml"
)

func main() {
	var failed bool
	for _, path := range os.Args[1:] {
		if err := check(path); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", path, err)
			failed = true
		}
	}
	if failed || len(os.Args) < 2 {
		os.Exit(1)
	}
}

func check(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	scheme := runtime.NewScheme()
	if err := errors.Join(corev1.AddToScheme(scheme), appsv1.AddToScheme(scheme), policyv1.AddToScheme(scheme)); err != nil {
		return err
	}
	decoder := json.NewSerializerWithOptions(json.DefaultMetaFactory, scheme, scheme, json.SerializerOptions{Yaml: true, Strict: true})
	var objects []runtime.Object
	for documents := yaml.NewYAMLReader(bufio.NewReader(file)); ; {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		if len(bytes.TrimSpace(document)) == 0 {
			continue
		}
		o, _, err := decoder.Decode(document, nil, nil)
		if err != nil {
			return fmt.Errorf("%w\n%s", err, document)
		}
		objects = append(objects, o)
	}
	return references(objects)
}

// references checks names that one object uses for another.
func references(objects []runtime.Object) error {
	var errs []error
	report := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	known := map[string]bool{}
	pods := map[string]corev1.PodTemplateSpec{}
	for _, o := range objects {
		name, kind := o.(metav1.Object).GetName(), o.GetObjectKind().GroupVersionKind().Kind
		for _, problem := range validation.IsDNS1123Label(name) {
			report("%s %q: %s", kind, name, problem)
		}
		known[kind+"/"+name] = true
		switch o := o.(type) {
		case *appsv1.StatefulSet:
			pods[name] = o.Spec.Template
			for _, claim := range o.Spec.VolumeClaimTemplates {
				known[name+"/"+claim.Name] = true
			}
			matches(report, name, o.Spec.Selector, o.Spec.Template.Labels)
		}
	}
	for name, pod := range pods {
		for _, v := range pod.Spec.Volumes {
			known[name+"/"+v.Name] = true
			if v.ConfigMap != nil && !known["ConfigMap/"+v.ConfigMap.Name] {
				report("%s: there is no ConfigMap %q", name, v.ConfigMap.Name)
			}
		}
		for _, c := range pod.Spec.Containers {
			ports := map[string]bool{}
			for _, p := range c.Ports {
				ports[p.Name] = true
			}
			for _, probe := range []*corev1.Probe{c.LivenessProbe, c.ReadinessProbe} {
				if probe != nil && !ports[probe.HTTPGet.Port.String()] {
					report("%s: a probe asks the unknown port %q", name, probe.HTTPGet.Port.String())
				}
			}
			for _, m := range c.VolumeMounts {
				if !known[name+"/"+m.Name] {
					report("%s: there is no volume %q", name, m.Name)
				}
			}
		}
	}
	for _, o := range objects {
		if s, ok := o.(*corev1.Service); ok {
			found := false
			for _, pod := range pods {
				found = found || labels.SelectorFromSet(s.Spec.Selector).Matches(labels.Set(pod.Labels))
			}
			if !found {
				report("service %q selects no pod", s.Name)
			}
		}
		if s, ok := o.(*appsv1.StatefulSet); ok && !known["Service/"+s.Spec.ServiceName] {
			report("%s: there is no service %q", s.Name, s.Spec.ServiceName)
		}
	}
	return errors.Join(errs...)
}

func matches(report func(string, ...any), name string, selector *metav1.LabelSelector, podLabels map[string]string) {
	s, err := metav1.LabelSelectorAsSelector(selector)
	if err != nil || !s.Matches(labels.Set(podLabels)) {
		report("%s does not select its own pods", name)
	}
}
