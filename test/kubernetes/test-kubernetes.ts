/** A Kubernetes cluster for the scenarios: a real control plane, and stand-ins for the kubelets and the DNS. */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { CheckingClient } from '../machines/checking-client.js';
import { connectToSwitch, type SimulatedMachine } from '../machines/machine.js';
import { SimulatedSite } from '../machines/site.js';
import { TestCertificateAuthority } from '../support/certificate-authority.js';
import { verify } from '../support/report.js';
import { ClusterDns } from './cluster-dns.js';
import { eventually, shell } from './commands.js';
import { ControlPlane } from './control-plane.js';
import { Kubelet } from './kubelet.js';
import type { PodWorker } from './pod-worker.js';

const SYNC_INTERVAL_MS = 500;
const VOLUME_COUNT = 16;
/** The zone of each machine. They are uneven, so that the pods are spread evenly only if the chart asks for it. */
const MACHINE_ZONES = ['a', 'a', 'a', 'a', 'a', 'a', 'b', 'b', 'c', 'c'];
/** The custom resources that the chart uses. Their definitions have no schema, and no controller acts on them. */
const CUSTOM_KINDS = [
  ['cert-manager.io', 'Issuer'],
  ['cert-manager.io', 'Certificate'],
  ['monitoring.coreos.com', 'PodMonitor'],
  ['monitoring.coreos.com', 'PrometheusRule'],
] as const;

/** A row of `concord nodes --json`. */
export interface NodeRow {
  readonly id: string;
  readonly address: string;
  readonly zone: string | null;
}

export class TestKubernetes {
  readonly api = new ControlPlane();
  readonly dns = new ClusterDns(this.api);
  readonly kubelet = new Kubelet(this.api, (namespace) => this.#addMachine(namespace));
  readonly #site = new SimulatedSite();
  /** The address from which the kubelet probes the pods. */
  readonly address = connectToSwitch();
  #namespace = '';

  static async start(): Promise<TestKubernetes> {
    const kubernetes = new TestKubernetes();
    await kubernetes.api.start(kubernetes.address);
    await kubernetes.#createClusterObjects();
    void kubernetes.#synchronizeForever();
    return kubernetes;
  }

  /** Creates a namespace with the restricted pod security level, and makes it the current namespace. */
  async enterNewNamespace(name: string): Promise<void> {
    this.#namespace = name;
    const labels = Object.fromEntries(
      ['enforce', 'warn'].map((mode) => [`pod-security.kubernetes.io/${mode}`, 'restricted']),
    );
    await this.api.call('POST', '/api/v1/namespaces', { metadata: { name, labels } });
    await shell(`kubectl config set-context --current --namespace ${name}`);
  }

  /** Adds the zone labels to the machines, or removes them. */
  async setZoneLabels(hasZones: boolean): Promise<void> {
    for (const [index, zone] of MACHINE_ZONES.entries()) {
      const labels = { 'topology.kubernetes.io/zone': hasZones ? zone : null };
      await this.api.call('PATCH', `/api/v1/nodes/machine-${index}`, { metadata: { labels } });
    }
  }

  async createSecret(name: string, stringData: Readonly<Record<string, string>>): Promise<void> {
    await this.api.call('POST', `/api/v1/namespaces/${this.#namespace}/secrets`, { metadata: { name }, stringData });
  }

  /** Creates a Secret like the one that cert-manager creates for the node certificate. */
  createCertificateSecret(name: string): Promise<void> {
    const { cert, key, ca } = new TestCertificateAuthority().issueNodeCertificate('concord');
    return this.createSecret(name, { 'tls.crt': cert, 'tls.key': key, 'ca.crt': ca });
  }

  /** Returns the workers of all pods that the current namespace ever had, oldest first. */
  workers(): PodWorker[] {
    return this.kubelet.workers.filter(({ pod }) => pod.metadata.namespace === this.#namespace);
  }

  /** Returns the worker of the newest pod with this name in the current namespace. */
  worker(name: string): PodWorker {
    const worker = this.workers().findLast(({ pod }) => pod.metadata.name === name);
    if (worker === undefined) throw new Error(`the pod ${name} has not started`);
    return worker;
  }

  /** Runs a command line of the manual. Only a real kubelet serves `kubectl exec`, so that runs in the container. */
  run(command: string): Promise<string> {
    const [, pod, inner] = /^kubectl exec (\S+) -- (.+)$/.exec(command) ?? [];
    return pod === undefined || inner === undefined ? shell(command) : this.worker(pod).container.exec(inner);
  }

  /** Runs a `concord` command in the first pod, and returns its JSON result. */
  async concord<Result>(command: string): Promise<Result> {
    return JSON.parse(await this.run(`kubectl exec concord-0 -- concord ${command} --json`)).result;
  }

  /** Waits until the rollout has finished, and the cluster is healthy and has exactly these members. */
  async awaitMembers(ids: readonly string[]): Promise<void> {
    await shell('kubectl rollout status statefulset/concord');
    await eventually(`the cluster is healthy with ${ids.join(', ')}`, async () => {
      await this.concord('health');
      const members = (await this.concord<NodeRow[]>('nodes')).map(({ id }) => id).sort();
      if (members.join() !== ids.join()) throw new Error(`the members are ${members}`);
      return true;
    });
  }

  /** Starts a client that writes continuously, from a pod in `namespace`, as a new Concord user. */
  async startClient(namespace: string, address: string): Promise<CheckingClient> {
    const { secret } = await this.concord<{ secret: string }>('user checker write all');
    const client = new CheckingClient(this.#addMachine(namespace));
    await client.connect([address], secret);
    return client;
  }

  /** Ends a scenario: checks that the client's acknowledged writes exist, and stops the client and the pods. */
  async auditAndStop(client: CheckingClient): Promise<void> {
    const { acknowledged, lost, duplicated, reusedTokens, isCurrent, longestStall_ms } = await client.audit();
    verify(
      acknowledged > 0 && lost + duplicated + reusedTokens === 0 && isCurrent,
      `of ${acknowledged} acknowledged messages, ${lost} are lost and ${duplicated} duplicated (slowest call: ${Math.round(longestStall_ms)} ms)`,
    );
    await client.machine.stop('SIGKILL');
    await shell('kubectl delete statefulset concord --cascade=foreground');
  }

  #addMachine(namespace: string): SimulatedMachine {
    const machine = this.#site.addMachine();
    this.dns.serve(machine, namespace);
    return machine;
  }

  async #synchronizeForever(): Promise<never> {
    for (; ; await sleep(SYNC_INTERVAL_MS)) await Promise.all([this.kubelet.synchronize(), this.dns.synchronize()]);
  }

  async #createClusterObjects(): Promise<void> {
    const capacity = { cpu: '8', memory: '16Gi', pods: '20' };
    for (const index of MACHINE_ZONES.keys()) {
      const name = `machine-${index}`;
      await this.api.call('POST', '/api/v1/nodes', {
        metadata: { name, labels: { 'kubernetes.io/hostname': name, 'kubernetes.io/os': 'linux' } },
        status: { capacity, allocatable: capacity, conditions: [{ type: 'Ready', status: 'True' }] },
      });
    }
    // Kubernetes never binds a released volume again, so every new claim is empty.
    for (let index = 0; index < VOLUME_COUNT; index++) {
      const name = `disk-${index}`;
      await this.api.call('POST', '/api/v1/persistentvolumes', {
        metadata: { name },
        spec: {
          capacity: { storage: '20Gi' },
          accessModes: ['ReadWriteOnce'],
          hostPath: { path: join(tmpdir(), name) },
        },
      });
    }
    const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
    const versions = [{ name: 'v1', served: true, storage: true, schema }];
    for (const [group, kind] of CUSTOM_KINDS) {
      const plural = `${kind.toLowerCase()}s`;
      await this.api.call('POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', {
        metadata: { name: `${plural}.${group}` },
        spec: { group, scope: 'Namespaced', names: { kind, plural }, versions },
      });
    }
    await shell('kubectl wait --for=condition=Established customresourcedefinitions --all --timeout=120s');
  }
}
