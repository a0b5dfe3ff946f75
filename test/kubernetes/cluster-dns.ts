/**
 * Stands in for the cluster's DNS and for kube-proxy, by writing the control plane's EndpointSlices into /etc/hosts.
 * The name of a Service resolves directly to its ready endpoints.
 */
import { renameSync, writeFileSync } from 'node:fs';
import type { SimulatedMachine } from '../machines/machine.js';
import type { EndpointSlice } from './api-objects.js';
import type { ControlPlane } from './control-plane.js';

export class ClusterDns {
  domain = 'cluster.local';
  readonly #api: ControlPlane;
  readonly #namespaceByMachine = new Map<SimulatedMachine, string>();
  #slices: readonly EndpointSlice[] = [];

  constructor(api: ControlPlane) {
    this.#api = api;
  }

  /** Makes a machine resolve names like a pod in `namespace`. */
  serve(machine: SimulatedMachine, namespace: string): void {
    this.#namespaceByMachine.set(machine, namespace);
    replaceFile(machine.hostPathOf('/etc/nsswitch.conf'), 'passwd: files\ngroup: files\nhosts: files\n');
    replaceFile(machine.hostPathOf('/etc/host.conf'), 'multi on\n');
    this.#writeHosts(machine, namespace);
  }

  async synchronize(): Promise<void> {
    const slices = await this.#api.list<EndpointSlice>('/apis/discovery.k8s.io/v1/endpointslices');
    if (JSON.stringify(slices) === JSON.stringify(this.#slices)) return;
    this.#slices = slices;
    for (const [machine, namespace] of this.#namespaceByMachine) this.#writeHosts(machine, namespace);
  }

  #writeHosts(machine: SimulatedMachine, ownNamespace: string): void {
    const lines = ['127.0.0.1 localhost'];
    for (const { metadata, endpoints } of this.#slices) {
      const service = metadata.labels['kubernetes.io/service-name'];
      // Short names resolve only within their namespace.
      const suffixes = [
        `.${metadata.namespace}.svc.${this.domain}`,
        ...(metadata.namespace === ownNamespace ? [''] : []),
      ];
      for (const { addresses, hostname, conditions } of endpoints ?? []) {
        const names = hostname === undefined ? [service] : [service, `${hostname}.${service}`];
        if (conditions.ready)
          lines.push(...names.flatMap((name) => suffixes.map((suffix) => `${addresses[0]} ${name}${suffix}`)));
      }
    }
    replaceFile(machine.hostPathOf('/etc/hosts'), `${lines.join('\n')}\n`);
  }
}

/** A rename is atomic for readers, and does not follow a symbolic link that was copied from the host's /etc. */
function replaceFile(path: string, content: string): void {
  writeFileSync(`${path}.new`, content);
  renameSync(`${path}.new`, path);
}
