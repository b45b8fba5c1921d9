// Command stand-in replaces what kwok does not simulate in `hack/bench fleet`: etcd and the scheduler.
//
// The TLS server name identifies the member. On the first connection to a cluster, the stand-in reads the Secret and
// the ConfigMap that the member's pod would mount. Every member is healthy, and no member stores data. The revision
// rises as it does under an API server, which makes the operator read the members' metrics.
package main

import (
	"context"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"log"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/yaml"
)

// The values of a new etcd cluster.
const (
	raftTerm  = 2
	raftIndex = 9
	dbBytes   = 20480
)

const writeInterval = 100 * time.Millisecond

var startedAt = time.Now()

// Stands for the metrics that the operator downloads and skips. A member has about 200 KB of them.
var otherMetrics = strings.Repeat("etcd_debugging_other_duration_seconds_bucket{le=\"0.001\"} 0\n", 3400)

var (
	etcdAddress    = flag.String("etcd-address", "", "listen address for etcd's gRPC API")
	controlAddress = flag.String("control-address", "", "listen address for /observed and /metrics")
	etcdVersion    = flag.String("etcd-version", "", "version that the members report")
	schedulerName  = flag.String("scheduler-name", "", "spec.schedulerName of the pods to bind")
	nodeNames      = flag.String("nodes", "", "comma-separated names of the nodes to bind pods to")
)

// From "token/member name" to the member ID. A copy of a cluster has the token and the IDs of its original.
var memberIDs sync.Map

// memberConfig is the part of etcd's configuration file that determines a member's status.
type memberConfig struct {
	Name       string `json:"name"`
	PeerURL    string `json:"initial-advertise-peer-urls"`
	ClientURL  string `json:"advertise-client-urls"`
	Token      string `json:"initial-cluster-token"`
	QuotaBytes int64  `json:"quota-backend-bytes"`
}

type member struct {
	id         uint64
	cluster    *cluster
	quotaBytes int64
	// Whether the member returned its status since the last reset.
	queried atomic.Bool
}

type cluster struct {
	id      uint64
	tls     *tls.Config
	members map[string]*member
	// Sorted by ID. The first member is the leader.
	list []*pb.Member
	// Whether any member returned a linearizable member list since the last reset.
	confirmed atomic.Bool
}

// newCluster derives the IDs like etcd's membership.computeMemberID and RaftCluster.genID. The operator checks them.
func newCluster(files map[string]string, secret map[string][]byte) (*cluster, error) {
	certificate, err := tls.X509KeyPair(secret["tls.crt"], secret["tls.key"])
	if err != nil {
		return nil, err
	}
	clientCAs := x509.NewCertPool()
	clientCAs.AppendCertsFromPEM(secret["ca.crt"])
	c := &cluster{
		members: map[string]*member{},
		tls: &tls.Config{
			Certificates: []tls.Certificate{certificate},
			ClientCAs:    clientCAs,
			ClientAuth:   tls.RequireAndVerifyClientCert,
		},
	}
	var ids []uint64
	entries := map[uint64]*pb.Member{}
	for _, text := range files {
		var config memberConfig
		if err := yaml.Unmarshal([]byte(text), &config); err != nil {
			return nil, err
		}
		known, _ := memberIDs.LoadOrStore(config.Token+"/"+config.Name, hashID([]byte(config.PeerURL+config.Token)))
		id := known.(uint64)
		ids = append(ids, id)
		c.members[config.Name] = &member{id: id, cluster: c, quotaBytes: config.QuotaBytes}
		entries[id] = &pb.Member{
			ID: id, Name: config.Name, PeerURLs: []string{config.PeerURL}, ClientURLs: []string{config.ClientURL},
		}
	}
	slices.Sort(ids)
	var packed []byte
	for _, id := range ids {
		packed = binary.BigEndian.AppendUint64(packed, id)
		c.list = append(c.list, entries[id])
	}
	c.id = hashID(packed)
	return c, nil
}

func hashID(data []byte) uint64 {
	sum := sha1.Sum(data)
	return binary.BigEndian.Uint64(sum[:8])
}

// isObserved reports whether the operator has checked the quorum and every member since the last reset.
func (c *cluster) isObserved() bool {
	for _, m := range c.members {
		if !m.queried.Load() {
			return false
		}
	}
	return c.confirmed.Load()
}

func revision() int64 {
	return 2 + int64(time.Since(startedAt)/writeInterval)
}

// serveMetrics reports a fast disk. The request does not identify a member, so the response has the ID of any.
func serveMetrics(response http.ResponseWriter, _ *http.Request) {
	fmt.Fprint(response, otherMetrics)
	writes := revision()
	for _, operation := range []string{"wal_fsync", "backend_commit"} {
		fmt.Fprintf(response, "etcd_disk_%s_duration_seconds_sum %.3f\n", operation, float64(writes)/1000)
		fmt.Fprintf(response, "etcd_disk_%s_duration_seconds_count %d\n", operation, writes)
	}
	fmt.Fprintf(response, "etcd_server_has_leader 1\netcd_server_proposals_applied_total %d\n", raftIndex)
	for _, id := range memberIDs.Range {
		fmt.Fprintf(response, "etcd_server_id{server_id=\"%x\"} 1\n", id)
		break
	}
}

func (m *member) header() *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: m.cluster.id, MemberId: m.id, Revision: revision(), RaftTerm: raftTerm}
}

type server struct {
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedClusterServer
	pb.UnimplementedKVServer

	kube corev1.CoreV1Interface
	// From "namespace/name" to *cluster.
	clusters sync.Map
}

// findMember resolves a server name of the form MEMBER.CLUSTER-peers.NAMESPACE.svc.DOMAIN.
func (s *server) findMember(ctx context.Context, serverName string) (*member, error) {
	labels := strings.Split(serverName, ".")
	if len(labels) < 3 {
		return nil, fmt.Errorf("%q is not the host name of a member", serverName)
	}
	c, err := s.loadCluster(ctx, labels[2], strings.TrimSuffix(labels[1], "-peers"))
	if err != nil {
		return nil, err
	}
	m, ok := c.members[labels[0]]
	if !ok {
		return nil, fmt.Errorf("%s is not an initial member", serverName)
	}
	return m, nil
}

func (s *server) loadCluster(ctx context.Context, namespace, name string) (*cluster, error) {
	key := namespace + "/" + name
	if known, ok := s.clusters.Load(key); ok {
		return known.(*cluster), nil
	}
	config, configErr := s.kube.ConfigMaps(namespace).Get(ctx, name+"-config", metav1.GetOptions{})
	secret, secretErr := s.kube.Secrets(namespace).Get(ctx, name+"-server", metav1.GetOptions{})
	if err := errors.Join(configErr, secretErr); err != nil {
		return nil, err
	}
	c, err := newCluster(config.Data, secret.Data)
	if err != nil {
		return nil, err
	}
	stored, _ := s.clusters.LoadOrStore(key, c)
	return stored.(*cluster), nil
}

func (s *server) tlsConfig(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	m, err := s.findMember(hello.Context(), hello.ServerName)
	if err != nil {
		log.Printf("Rejected a connection to %s: %v", hello.ServerName, err)
		return nil, err
	}
	return m.cluster.tls, nil
}

// calledMember returns the member that a call is addressed to.
func (s *server) calledMember(ctx context.Context) (*member, error) {
	client, _ := peer.FromContext(ctx)
	return s.findMember(ctx, client.AuthInfo.(credentials.TLSInfo).State.ServerName)
}

func (s *server) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	m, err := s.calledMember(ctx)
	if err != nil {
		return nil, err
	}
	m.queried.Store(true)
	return &pb.StatusResponse{
		Header:           m.header(),
		Version:          *etcdVersion,
		StorageVersion:   (*etcdVersion)[:strings.LastIndex(*etcdVersion, ".")] + ".0",
		Leader:           m.cluster.list[0].ID,
		RaftTerm:         raftTerm,
		RaftIndex:        raftIndex,
		RaftAppliedIndex: raftIndex,
		DbSize:           dbBytes,
		DbSizeInUse:      dbBytes,
		DbSizeQuota:      m.quotaBytes,
	}, nil
}

func (s *server) MemberList(ctx context.Context, request *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	m, err := s.calledMember(ctx)
	if err != nil {
		return nil, err
	}
	if request.Linearizable {
		m.cluster.confirmed.Store(true)
	}
	return &pb.MemberListResponse{Header: m.header(), Members: m.cluster.list}, nil
}

func (s *server) Alarm(ctx context.Context, _ *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	m, err := s.calledMember(ctx)
	if err != nil {
		return nil, err
	}
	return &pb.AlarmResponse{Header: m.header()}, nil
}

func (s *server) Range(ctx context.Context, _ *pb.RangeRequest) (*pb.RangeResponse, error) {
	m, err := s.calledMember(ctx)
	if err != nil {
		return nil, err
	}
	return &pb.RangeResponse{Header: m.header()}, nil
}

// countObserved responds with the number of clusters that were observed since the last reset.
func (s *server) countObserved(response http.ResponseWriter, _ *http.Request) {
	count := 0
	for _, c := range s.clusters.Range {
		if c.(*cluster).isObserved() {
			count++
		}
	}
	fmt.Fprintln(response, count)
}

func (s *server) resetObserved(http.ResponseWriter, *http.Request) {
	for _, c := range s.clusters.Range {
		c.(*cluster).confirmed.Store(false)
		for _, m := range c.(*cluster).members {
			m.queried.Store(false)
		}
	}
}

// schedule binds new pods to nodes. It uses far less CPU than kube-scheduler, because it evaluates nothing.
func schedule(kube corev1.CoreV1Interface, nodes []string) {
	unscheduled := fields.SelectorFromSet(fields.Set{"spec.schedulerName": *schedulerName, "spec.nodeName": ""})
	_, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewListWatchFromClient(kube.RESTClient(), "pods", metav1.NamespaceAll, unscheduled),
		ObjectType:    &v1.Pod{},
		Handler: cache.ResourceEventHandlerFuncs{AddFunc: func(object any) {
			pod := object.(*v1.Pod)
			go bind(kube, pod, chooseNode(pod, nodes))
		}},
	})
	informer.RunWithContext(context.Background())
}

// chooseNode puts the members of a cluster on consecutive nodes. The status warns about a shared node.
func chooseNode(pod *v1.Pod, nodes []string) string {
	first := int(crc32.ChecksumIEEE([]byte(pod.Namespace + "/" + pod.GenerateName)))
	ordinal, _ := strconv.Atoi(pod.Labels["apps.kubernetes.io/pod-index"]) // Proxies have none, which gives 0.
	return nodes[(first+ordinal)%len(nodes)]
}

// bind retries until the pod has a node or no longer exists.
func bind(kube corev1.CoreV1Interface, pod *v1.Pod, node string) {
	binding := &v1.Binding{
		ObjectMeta: metav1.ObjectMeta{Name: pod.Name, UID: pod.UID},
		Target:     v1.ObjectReference{Kind: "Node", Name: node},
	}
	for {
		err := kube.Pods(pod.Namespace).Bind(context.Background(), binding, metav1.CreateOptions{})
		if err == nil || apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			return
		}
		log.Printf("Cannot bind pod %s/%s: %v", pod.Namespace, pod.Name, err)
		time.Sleep(time.Second)
	}
}

func main() {
	flag.Parse()
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		log.Fatal(err)
	}
	config.QPS = -1 // No client-side rate limit.
	s := &server{kube: corev1.NewForConfigOrDie(config)}
	go schedule(s.kube, strings.Split(*nodeNames, ","))

	listener, err := net.Listen("tcp", *etcdAddress)
	if err != nil {
		log.Fatal(err)
	}
	etcd := grpc.NewServer(grpc.Creds(credentials.NewTLS(&tls.Config{GetConfigForClient: s.tlsConfig})))
	pb.RegisterMaintenanceServer(etcd, s)
	pb.RegisterClusterServer(etcd, s)
	pb.RegisterKVServer(etcd, s)
	grpc_health_v1.RegisterHealthServer(etcd, health.NewServer())
	go func() { log.Fatal(etcd.Serve(listener)) }()

	http.HandleFunc("GET /metrics", serveMetrics)
	http.HandleFunc("GET /observed", s.countObserved)
	http.HandleFunc("DELETE /observed", s.resetObserved)
	log.Fatal(http.ListenAndServe(*controlAddress, nil))
}
