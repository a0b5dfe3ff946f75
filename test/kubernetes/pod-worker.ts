/** Runs one pod as the kubelet does: starts, probes, restarts and stops its container, and reports its status. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { SimulatedMachine } from '../machines/machine.js';
import type { Pod, Probe } from './api-objects.js';
import { openLog } from './commands.js';
import type { Container } from './container.js';
import type { ControlPlane } from './control-plane.js';

/** The kubelet's first restart delay. The kubelet doubles it after each further exit, and this class does not. */
const RESTART_DELAY_MS = 10_000;

export class PodWorker {
  readonly pod: Pod;
  readonly machine: SimulatedMachine;
  readonly container: Container;
  /** The output of all runs of the container. */
  output = '';
  /** The exit code or signal of each run that has ended. */
  readonly exits: (number | string)[] = [];
  isReady = false;
  readonly #api: ControlPlane;
  readonly #path: string;
  readonly #log: number;
  readonly #stopping = new AbortController();
  readonly #finished: Promise<void>;
  #process: ChildProcess | null = null;
  #lastReport = Promise.resolve();

  constructor(api: ControlPlane, pod: Pod, machine: SimulatedMachine, container: Container) {
    const { namespace, name } = pod.metadata;
    this.pod = pod;
    this.machine = machine;
    this.container = container;
    this.#api = api;
    this.#path = `/api/v1/namespaces/${namespace}/pods/${name}`;
    this.#log = openLog(`${namespace}.${name}`);
    this.#finished = this.#runUntilStopped();
  }

  get isStopping(): boolean {
    return this.#stopping.signal.aborted;
  }

  /** Stops the container within the grace period, and completes the deletion of the pod. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#terminate();
    await this.#finished;
    this.machine.setLinkUp(false);
    await this.#api.call('DELETE', this.#path, {
      gracePeriodSeconds: 0,
      preconditions: { uid: this.pod.metadata.uid },
    });
  }

  async #runUntilStopped(): Promise<void> {
    while (!this.isStopping) {
      const exit = await this.#runOnce();
      this.exits.push(exit);
      if (this.pod.spec.restartPolicy === 'Never') return this.#report(false, exit === 0 ? 'Succeeded' : 'Failed');
      await this.#report(false);
      await sleep(RESTART_DELAY_MS, undefined, { signal: this.#stopping.signal }).catch(() => {});
    }
  }

  async #runOnce(): Promise<number | string> {
    const child = this.container.start();
    this.#process = child;
    for (const stream of [child.stdout, child.stderr])
      stream?.on('data', (chunk: Buffer) => {
        this.output += chunk;
        writeSync(this.#log, chunk);
      });
    void this.#report(false);
    void this.#probe(child);
    const [code, signal] = await once(child, 'close');
    this.#process = null;
    return code ?? signal;
  }

  async #probe(child: ChildProcess): Promise<void> {
    const { startupProbe, livenessProbe, readinessProbe } = this.pod.spec.containers[0];
    for await (const hasStarted of this.#verdicts(startupProbe, child)) {
      if (hasStarted) break;
      this.#terminate();
    }
    const watchLiveness = async () => {
      for await (const isAlive of this.#verdicts(livenessProbe, child)) if (!isAlive) this.#terminate();
    };
    void watchLiveness();
    for await (const isReady of this.#verdicts(readinessProbe, child))
      if (isReady !== this.isReady) await this.#report(isReady);
  }

  /** While `child` runs, yields true for each success of a probe, and false for each failure from its threshold on. */
  async *#verdicts(probe: Probe | undefined, child: ChildProcess): AsyncGenerator<boolean> {
    if (probe === undefined) return;
    const port = this.pod.spec.containers[0].ports?.find(({ name }) => name === probe.httpGet.port)?.containerPort;
    const url = `http://${this.machine.address}:${port}${probe.httpGet.path}`;
    await sleep((probe.initialDelaySeconds ?? 0) * 1000);
    for (let failures = 0; ; await sleep(probe.periodSeconds * 1000)) {
      const signal = AbortSignal.timeout(probe.timeoutSeconds * 1000);
      const isPassed = await fetch(url, { signal, headers: { connection: 'close' } }).then(
        ({ ok }) => ok,
        () => false,
      );
      if (this.#process !== child) return;
      failures = isPassed ? 0 : failures + 1;
      if (isPassed || failures >= probe.failureThreshold) yield isPassed;
    }
  }

  #terminate(): void {
    const child = this.#process;
    child?.kill('SIGTERM');
    setTimeout(() => child?.kill('SIGKILL'), this.pod.spec.terminationGracePeriodSeconds * 1000);
  }

  /** Reports are sent in order, so that an earlier status cannot overwrite a later one. */
  #report(isReady: boolean, phase = 'Running'): Promise<void> {
    this.isReady = isReady;
    const ip = this.machine.address;
    const ready = { type: 'Ready', status: isReady ? 'True' : 'False', lastTransitionTime: new Date().toISOString() };
    const status = { phase, podIP: ip, podIPs: [{ ip }], conditions: [ready] };
    this.#lastReport = this.#lastReport.then(async () => {
      await this.#api.call('PATCH', `${this.#path}/status`, { status });
    });
    return this.#lastReport;
  }
}
