/** Manages the client processes of a soak test, and hosts the external counters that they update. */
import { type ChildProcess, fork } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type CounterRequest, ExternalCounter } from './locks/external-counter.js';
import type { MessageFromWorker, MessageToWorker, WorkerProcessConfig } from './locks/lock-worker.js';

/** The running child processes. They are killed on exit, because a paused child would never notice its parent exit. */
const runningChildren = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of runningChildren) child.kill('SIGKILL');
});

/** A child process that runs several clients. */
interface WorkerProcess {
  readonly child: ChildProcess;
  readonly ready: Promise<void>;
  readonly idle: Promise<void>;
  readonly exited: Promise<void>;
  isPaused: boolean;
  /** True if the process was stopped on purpose, so its exit is not a failure. */
  isExitExpected: boolean;
}

/** A fixed number of client processes. A killed process is replaced by a new one. */
export class WorkerProcesses implements AsyncDisposable {
  readonly journals: string[] = [];
  /** The external counters by name: one fenced and one unfenced for each lock. */
  readonly counters = new Map<string, ExternalCounter>();
  readonly #config: Omit<WorkerProcessConfig, 'clients' | 'journal'>;
  readonly #directory: string;
  readonly #clientsPerProcess: number;
  readonly #script: string;
  readonly #onFailure: (description: string) => void;
  readonly #workers: WorkerProcess[] = [];
  #clientCount = 0;

  /**
   * `onFailure` is called if a process exits unexpectedly. `script` is the processes' entry point in this directory.
   */
  constructor(
    config: Omit<WorkerProcessConfig, 'clients' | 'journal'>,
    directory: string,
    clientsPerProcess: number,
    onFailure: (description: string) => void,
    script = 'locks/lock-worker.js',
  ) {
    this.#config = config;
    this.#directory = directory;
    this.#clientsPerProcess = clientsPerProcess;
    this.#script = fileURLToPath(new URL(script, import.meta.url));
    this.#onFailure = onFailure;
    for (const lock of config.locks) {
      this.counters.set(`${lock} fenced`, new ExternalCounter(true));
      this.counters.set(`${lock} plain`, new ExternalCounter(false));
    }
  }

  /** Starts the processes, and waits until all their clients are connected. */
  async start(processes: number): Promise<void> {
    for (let i = 0; i < processes; i++) this.#workers.push(this.#fork());
    await Promise.all(this.#workers.map(({ ready }) => ready));
  }

  get count(): number {
    return this.#workers.length;
  }

  pause(index: number): void {
    this.#sendSignal(index, 'SIGSTOP');
  }

  resume(index: number): void {
    this.#sendSignal(index, 'SIGCONT');
  }

  /** Kills a process with SIGKILL and starts a replacement. */
  replace(index: number): void {
    const worker = this.#workers[index];
    if (worker === undefined) return;
    worker.isExitExpected = true;
    worker.child.kill('SIGKILL');
    this.#workers[index] = this.#fork();
  }

  /** Stops the clients' work, and waits until each process reports that it holds nothing. */
  async stop(): Promise<void> {
    await Promise.all(this.#workers.map(({ ready }) => ready));
    for (const worker of this.#workers) sendToChild(worker.child, { say: 'stop' });
    await Promise.all(this.#workers.map(({ idle, exited }) => Promise.race([idle, exited])));
  }

  /** Closes the clients, and kills any process that has not exited after 5 s. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const worker of this.#workers) {
      worker.isExitExpected = true;
      if (worker.isPaused) worker.child.kill('SIGCONT');
      sendToChild(worker.child, { say: 'end' });
    }
    const killTimer = setTimeout(() => {
      for (const { child } of this.#workers) child.kill('SIGKILL');
    }, 5000);
    await Promise.all(this.#workers.map(({ exited }) => exited));
    clearTimeout(killTimer);
  }

  #fork(): WorkerProcess {
    const number = this.journals.length;
    const journal = join(this.#directory, `clients-${number}.jsonl`);
    this.journals.push(journal);
    const clients = Array.from({ length: this.#clientsPerProcess }, () => `client${++this.#clientCount}`);
    const config: WorkerProcessConfig = {
      ...this.#config,
      seed: this.#config.seed + this.#clientCount,
      clients,
      journal,
    };
    const child = fork(this.#script, [JSON.stringify(config)], { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
    runningChildren.add(child);
    const waitForMessage = (kind: string) =>
      new Promise<void>((resolve) => {
        child.on('message', (message: MessageFromWorker) => message.say === kind && resolve());
      });
    child.on('message', (message: MessageFromWorker) => {
      if (message.say === 'cell')
        sendToChild(child, { say: 'cell', id: message.id, reply: this.#handleCounterRequest(message.request) });
    });
    const exited = new Promise<void>((resolve) => child.on('exit', () => resolve()));
    const worker: WorkerProcess = {
      child,
      ready: Promise.race([waitForMessage('ready'), exited]),
      idle: waitForMessage('idle'),
      exited,
      isPaused: false,
      isExitExpected: false,
    };
    child.on('exit', (code, signal) => {
      runningChildren.delete(child);
      if (!worker.isExitExpected) this.#onFailure(`the process of ${clients.join(', ')} exited with ${code ?? signal}`);
    });
    return worker;
  }

  #handleCounterRequest(request: CounterRequest) {
    const counter = this.counters.get(request.cell);
    if (counter === undefined) throw new RangeError(`unknown counter ${request.cell}`);
    return counter.handle(request);
  }

  #sendSignal(index: number, signal: 'SIGSTOP' | 'SIGCONT'): void {
    const worker = this.#workers[index];
    if (worker === undefined) return;
    worker.isPaused = signal === 'SIGSTOP';
    worker.child.kill(signal);
  }
}

/** Sends an IPC message to a child process, unless the child has disconnected. */
function sendToChild(child: ChildProcess, message: MessageToWorker): void {
  if (child.connected) child.send(message, () => {});
}
