/** Stands in for the kubelets of all machines: mounts the volumes of each scheduled pod, and runs the pod. */
import { chmodSync, chownSync, mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { SimulatedMachine } from '../machines/machine.js';
import type { Pod, Volume } from './api-objects.js';
import { Container } from './container.js';
import type { ControlPlane } from './control-plane.js';
import { PodWorker } from './pod-worker.js';

export class Kubelet {
  /** Maps image names to built checkouts. A change affects only pods that start later. */
  readonly images = new Map<string, string>();
  /** The workers of all pods that were ever started, oldest first. */
  readonly workers: PodWorker[] = [];
  readonly #api: ControlPlane;
  readonly #addMachine: (namespace: string) => SimulatedMachine;

  /** Each pod gets its own simulated machine from `addMachine`, and therefore a new IP address. */
  constructor(api: ControlPlane, addMachine: (namespace: string) => SimulatedMachine) {
    this.#api = api;
    this.#addMachine = addMachine;
  }

  /** Starts the pods that were scheduled since the last call, and stops those that are being deleted. */
  async synchronize(): Promise<void> {
    for (const pod of await this.#api.list<Pod>('/api/v1/pods')) {
      if (pod.spec.nodeName === undefined) continue;
      const worker =
        this.workers.find((other) => other.pod.metadata.uid === pod.metadata.uid) ?? (await this.#run(pod));
      if (pod.metadata.deletionTimestamp !== undefined && !worker.isStopping) void worker.stop();
    }
  }

  async #run(pod: Pod): Promise<PodWorker> {
    const { image, volumeMounts } = pod.spec.containers[0];
    const checkout = this.images.get(image);
    if (checkout === undefined) throw new Error(`the pod ${pod.metadata.name} has the unknown image ${image}`);
    const volumes = new Map<string, string>();
    for (const volume of pod.spec.volumes)
      for (const { name, mountPath } of volumeMounts)
        if (name === volume.name) volumes.set(mountPath, await this.#prepareVolume(pod, volume));
    const machine = this.#addMachine(pod.metadata.namespace);
    const worker = new PodWorker(this.#api, pod, machine, new Container(pod, machine, checkout, volumes));
    this.workers.push(worker);
    return worker;
  }

  /** Returns the directory of a volume. As in Kubernetes, the volume belongs to root and to the pod's `fsGroup`. */
  async #prepareVolume({ metadata, spec }: Pod, { secret, persistentVolumeClaim }: Volume): Promise<string> {
    const namespace = `/api/v1/namespaces/${metadata.namespace}`;
    const directory = persistentVolumeClaim
      ? await this.#findBoundDirectory(`${namespace}/persistentvolumeclaims/${persistentVolumeClaim.claimName}`)
      : mkdtempSync(join(tmpdir(), 'volume-'));
    mkdirSync(directory, { recursive: true });
    chownSync(directory, 0, spec.securityContext.fsGroup);
    // Files inherit the group from the directory.
    chmodSync(directory, secret ? 0o2755 : 0o2775);
    if (secret) {
      const path = `${namespace}/secrets/${secret.secretName}`;
      const { data } = await this.#api.call<{ data: Record<string, string> }>('GET', path);
      for (const { key, path } of secret.items) {
        if (data[key] === undefined) throw new Error(`the Secret ${secret.secretName} has no key ${key}`);
        writeFileSync(join(directory, path), Buffer.from(data[key], 'base64'), { mode: secret.defaultMode });
      }
    }
    return directory;
  }

  async #findBoundDirectory(claimPath: string): Promise<string> {
    const claim = await this.#api.call<{ spec: { volumeName: string } }>('GET', claimPath);
    const volumePath = `/api/v1/persistentvolumes/${claim.spec.volumeName}`;
    return (await this.#api.call<{ spec: { hostPath: { path: string } } }>('GET', volumePath)).spec.hostPath.path;
  }
}
