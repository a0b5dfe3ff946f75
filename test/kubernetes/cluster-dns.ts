/**
 * Stands in for the cluster's DNS and for kube-proxy, by writing the control plane's EndpointSlices into /etc/hosts.
 * The name of a Service resolves directly to its ready endpoints. The names of a headless Service and of its pods are
 * cached: as if each change had just missed a lookup, the old address, or the lack of one, lasts for `CACHE_TTL_MS`.
 */
import { renameSync, writeFileSync } from 'node:fs';
import type { SimulatedMachine } from '../machines/machine.js';
import type { EndpointSlice } from './api-objects.js';
import type { ControlPlane } from './control-plane.js';

/** The time for which CoreDNS caches positive and negative answers by default. */
const CACHE_TTL_MS = 30_000;

export class ClusterDns {
  domain = 'cluster.local';
  readonly #api: ControlPlane;
  readonly #namespaceByMachine = new Map<SimulatedMachine, string>();
  #slices: readonly EndpointSlice[] = [];
  #cachedSlices: readonly EndpointSlice[] = [];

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
    this.#writeAllHosts();
    setTimeout(() => {
      this.#cachedSlices = slices;
      this.#writeAllHosts();
    }, CACHE_TTL_MS).unref();
  }

  #writeAllHosts(): void {
    for (const [machine, namespace] of this.#namespaceByMachine) this.#writeHosts(machine, namespace);
  }

  #writeHosts(machine: SimulatedMachine, ownNamespace: string): void {
    const lines = ['127.0.0.1 localhost'];
    const slices = [...this.#slices.filter((slice) => !isHeadless(slice)), ...this.#cachedSlices.filter(isHeadless)];
    for (const { metadata, endpoints } of slices) {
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

/** Any other Service has a constant IP address, behind which kube-proxy follows the endpoints without DNS. */
function isHeadless({ metadata }: EndpointSlice): boolean {
  return 'service.kubernetes.io/headless' in metadata.labels;
}

/** A rename is atomic for readers, and does not follow a symbolic link that was copied from the host's /etc. */
function replaceFile(path: string, content: string): void {
  writeFileSync(`${path}.new`, content);
  renameSync(`${path}.new`, path);
}
