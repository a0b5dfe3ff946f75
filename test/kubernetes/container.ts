/**
 * The container of a pod, without a container engine. Its processes run on a simulated machine as the pod's user, in a
 * root directory with the layout of configs/Dockerfile. Resource limits, capabilities and seccomp are not applied.
 */
import type { ChildProcess } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { SimulatedMachine } from '../machines/machine.js';
import type { Pod } from './api-objects.js';

const HOST_DIRECTORIES = ['/bin', '/lib', '/lib64', '/usr', '/etc', '/dev', '/proc'];
const ENTRYPOINT = ['concord-node'];
const IMAGE_VARIABLES = {
  PATH: '/usr/local/bin:/usr/bin:/bin',
  NODE_ENV: 'production',
  HOME: '/tmp',
  CONCORD_NODE_CONFIG: '/etc/concord/node.yaml',
  // Not in the real image. It reduces the load of the plain manifests, which have no values.
  CONCORD_NODE_SHARDS: '6',
};

export class Container {
  readonly #pod: Pod;
  readonly #machine: SimulatedMachine;
  readonly #variables: Record<string, string> = {};
  readonly #mountScript: string;
  readonly #root: string;

  /** `image` is a built checkout. `volumes` maps mount paths to directories. */
  constructor(pod: Pod, machine: SimulatedMachine, image: string, volumes: ReadonlyMap<string, string>) {
    this.#pod = pod;
    this.#machine = machine;
    for (const { name, value = '', valueFrom } of pod.spec.containers[0].env)
      this.#variables[name] = valueFrom ? this.#readField(valueFrom.fieldRef.fieldPath) : this.#expand(value);

    const directory = mkdtempSync(join(tmpdir(), 'container-'));
    const programs = join(directory, 'bin');
    this.#root = join(directory, 'root');
    const mounts = [
      ...HOST_DIRECTORIES.map((path) => [path, path] as const),
      ['/opt/concord', image],
      ['/usr/local/bin', programs],
      ...volumes,
    ] as const;
    for (const [path] of mounts) mkdirSync(join(this.#root, path), { recursive: true });
    mkdirSync(programs);
    writeFileSync(join(programs, 'node'), '');
    symlinkSync('/opt/concord/dist/node/main.js', join(programs, 'concord-node'));
    symlinkSync('/opt/concord/dist/tui/main.js', join(programs, 'concord'));
    mkdirSync(machine.hostPathOf('/etc/concord'), { recursive: true });
    copyFileSync(join(image, 'configs/container.yaml'), machine.hostPathOf(IMAGE_VARIABLES.CONCORD_NODE_CONFIG));
    this.#mountScript = [...mounts, ['/usr/local/bin/node', process.execPath]]
      // Some architectures have no /lib64.
      .map(([path, source]) => `[ ! -e "${source}" ] || mount --rbind "${source}" "${this.#root}${path}"`)
      .join('\n');
  }

  /** Starts a process in the container. The default is the container's main process. */
  start(command = this.#pod.spec.containers[0].command?.map((word) => this.#expand(word)) ?? ENTRYPOINT): ChildProcess {
    const { runAsUser, runAsGroup, fsGroup } = this.#pod.spec.securityContext;
    const chroot = ['chroot', `--userspec=${runAsUser}:${runAsGroup}`, `--groups=${fsGroup}`, this.#root];
    const variables = Object.entries({ ...IMAGE_VARIABLES, ...this.#variables }).map((entry) => entry.join('='));
    const mount = ['sh', '-ec', `${this.#mountScript}\nexec "$@"`, 'sh'];
    return this.#machine.startProgram([...mount, ...chroot, '/usr/bin/env', '-i', ...variables, ...command], null);
  }

  /** Does what `kubectl exec` does, and returns the standard output. @throws Error if the command fails */
  async exec(command: string): Promise<string> {
    const child = this.start(['sh', '-c', command]);
    const [code, stdout, stderr] = await Promise.all([
      new Promise((resolve) => child.once('exit', resolve)),
      ...[child.stdout, child.stderr].map((stream) => (stream === null ? '' : text(stream))),
    ]);
    if (code !== 0) throw new Error(`${this.#pod.metadata.name}: ${command} ended with ${code}: ${stdout}${stderr}`);
    return stdout ?? '';
  }

  /** Replaces `$(NAME)` with an earlier variable of the pod. Like Kubernetes, it keeps references to unknown names. */
  #expand(value: string): string {
    return value.replace(/\$\((\w+)\)/g, (reference, name: string) => this.#variables[name] ?? reference);
  }

  /** Implements the downward API, in which a missing label is ''. */
  #readField(path: string): string {
    const { name, namespace, labels } = this.#pod.metadata;
    if (path === 'metadata.name') return name;
    if (path === 'metadata.namespace') return namespace;
    const label = /^metadata\.labels\['(.+)'\]$/.exec(path)?.[1];
    if (label === undefined) throw new Error(`the test's kubelet does not support the field ${path}`);
    return labels[label] ?? '';
  }
}
