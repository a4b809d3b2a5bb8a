package kube

import "time"

// Metadata is the subset of ObjectMeta that this package uses. Updates are merge patches, so they
// preserve all other fields.
type Metadata struct {
	Name            string            `json:"name,omitempty"`
	Namespace       string            `json:"namespace,omitempty"`
	UID             string            `json:"uid,omitempty"`
	ResourceVersion string            `json:"resourceVersion,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
	Annotations     map[string]string `json:"annotations,omitempty"`
}

// leaseObject is the JSON form of a Lease. It omits the kind, which the API server infers from the
// URL path.
type leaseObject struct {
	Metadata `json:"metadata"`
}

// podObject is the subset of a Pod that the platform reads.
type podObject struct {
	Metadata `json:"metadata"`
	Spec     struct {
		NodeName                                        string
		Containers, InitContainers, EphemeralContainers []containerSpec
	}
	Status podStatus
}

type containerSpec struct {
	Name          string
	RestartPolicy *string
}

type podStatus struct {
	Phase string

	ContainerStatuses, InitContainerStatuses, EphemeralContainerStatuses []containerStatus
}

type containerStatus struct {
	Name             string
	State, LastState struct{ Terminated *termination }
}

type termination struct{ FinishedAt time.Time }

// statusObject is the body of an API server error response.
type statusObject struct {
	Kind, Message string
	Details       struct{ Kind, Name string }
}
