/** Tests the graceful shutdown of a process with workers on SIGTERM and SIGINT. */
import { EventEmitter, once } from 'node:events';
import { expect } from 'chai';
import { ShutdownSignals, type SignalProcess } from '../../../../../protocol/client/queues/workers/shutdown-signals.js';
import { SIGNAL_DEBOUNCE_MS } from '../../../../../protocol/platform/signal-debounce.js';

describe('graceful shutdown of a process with workers', () => {
  class FakeProcess extends EventEmitter implements SignalProcess {
    readonly pid: number;
    constructor(pid = 7) {
      super();
      this.pid = pid;
    }
    kill(pid: number, signal: string): void {
      this.emit('ended', pid, signal);
    }
    exit(code: number): void {
      this.emit('ended', 'exit', code);
    }
  }

  /** Waits until a repeated signal no longer counts as a duplicate. */
  const waitForSignalDebounce = () =>
    new Promise((resolve) => setTimeout(() => setImmediate(resolve), SIGNAL_DEBOUNCE_MS + 50));

  it('notifies all workers on the first signal, and restores the default handling for a second signal', async () => {
    const process = new FakeProcess();
    const notified: string[] = [];
    const shutdownSignals = new ShutdownSignals(process);
    shutdownSignals.listen(() => notified.push('a'));
    shutdownSignals.listen(() => notified.push('b'));
    process.emit('SIGTERM', 'SIGTERM');
    expect(notified).to.deep.equal(['a', 'b']);
    await waitForSignalDebounce();
    expect([process.listenerCount('SIGTERM'), process.listenerCount('SIGINT')]).to.deep.equal([0, 0]);
  });

  it('treats Ctrl-C and the copy that npm forwards as one signal', async () => {
    const process = new FakeProcess();
    let notified = 0;
    new ShutdownSignals(process).listen(() => notified++);
    for (const _ of ['keyboard', 'npm']) {
      expect(process.listenerCount('SIGINT'), 'otherwise the signal would interrupt the job').to.equal(1);
      process.emit('SIGINT', 'SIGINT');
    }
    await waitForSignalDebounce();
    expect(notified).to.equal(1);
    expect(process.listenerCount('SIGINT'), 'a later signal terminates the process').to.equal(0);
  });

  it('re-raises the signal if all workers have finished and the process is still running', async () => {
    const process = new FakeProcess();
    const finished = new ShutdownSignals(process, 1).listen(() => finished());
    const ended = once(process, 'ended');
    process.emit('SIGTERM', 'SIGTERM');
    // The shutdown timer is unreferenced, so another timer must keep the event loop alive.
    const keepAlive = setInterval(() => {}, 10);
    expect(await ended).to.deep.equal([7, 'SIGTERM']);
    clearInterval(keepAlive);
  });

  it('exits explicitly as PID 1 of a container, which ignores its own signals', async () => {
    const process = new FakeProcess(1);
    const finished = new ShutdownSignals(process, 1).listen(() => finished());
    const ended = once(process, 'ended');
    process.emit('SIGTERM', 'SIGTERM');
    const keepAlive = setInterval(() => {}, 10);
    expect(await ended).to.deep.equal(['exit', 143]);
    clearInterval(keepAlive);

    const busy = new FakeProcess(1);
    new ShutdownSignals(busy).listen(() => {});
    busy.emit('SIGINT', 'SIGINT');
    await waitForSignalDebounce();
    const exited = once(busy, 'ended');
    busy.emit('SIGINT', 'SIGINT');
    expect(await exited, 'exits on the second signal').to.deep.equal(['exit', 130]);
  });

  it('notifies workers that start after the signal', async () => {
    const process = new FakeProcess();
    const shutdownSignals = new ShutdownSignals(process);
    shutdownSignals.listen(() => {});
    process.emit('SIGTERM', 'SIGTERM');
    await new Promise<void>((notified) => shutdownSignals.listen(notified));
    await waitForSignalDebounce();
    expect(process.listenerCount('SIGTERM'), 'a second signal ends the process immediately').to.equal(0);
  });

  it('does not end a process that has its own signal handler, and lets later workers run', async () => {
    const process = new FakeProcess();
    process.on('SIGINT', () => {});
    const shutdownSignals = new ShutdownSignals(process, 1);
    const finished = shutdownSignals.listen(() => finished());
    process.emit('SIGINT', 'SIGINT');
    await new Promise((resolve) => setTimeout(resolve, 10));
    let notified = 0;
    shutdownSignals.listen(() => notified++);
    await new Promise(setImmediate);
    expect(notified).to.equal(0);
    process.emit('SIGINT', 'SIGINT');
    expect(notified).to.equal(1);
  });

  it('removes its signal handlers when no worker is left', () => {
    const process = new FakeProcess();
    new ShutdownSignals(process).listen(() => {})();
    expect(process.listenerCount('SIGTERM')).to.equal(0);
  });

  /** Like signal-exit, ends the process if only `count` listeners exist. */
  function addSoleListener(process: FakeProcess, count: number): void {
    process.on('SIGTERM', () => {
      if (process.listeners('SIGTERM').length === count) process.emit('ended', 'signal-exit');
    });
  }

  /** Sends SIGTERM to an idle worker, and returns how the process has ended after the exit delay. */
  async function terminateIdle(process: FakeProcess, foreignWork_ms?: number): Promise<unknown[]> {
    const endings: unknown[] = [];
    process.on('ended', (how) => endings.push(how));
    const finished = new ShutdownSignals(process, 1, foreignWork_ms).listen(() => queueMicrotask(finished));
    process.emit('SIGTERM', 'SIGTERM');
    await new Promise((resolve) => setTimeout(resolve, 10));
    return endings;
  }

  it('waits longer for the cleanup of a handler that was added with once()', async () => {
    const create = () => new FakeProcess().once('SIGTERM', () => {});
    expect([await terminateIdle(create(), 60_000), await terminateIdle(create(), 0)]).to.deep.equal([[], [7]]);
  });

  it('waits as long for the cleanup of a once() handler after the duplicate that npm sends', async () => {
    const process: FakeProcess = new FakeProcess().once('SIGTERM', () => process.emit('SIGTERM', 'SIGTERM'));
    expect(await terminateIdle(process, 60_000)).to.deep.equal([]);
  });

  it('calls a handler once if the application has removed the listener of signal-exit', async () => {
    const process = Object.assign(new FakeProcess(), { __signal_exit_emitter__: { count: 1 } });
    process.on('SIGTERM', () => process.emit('ended', 'handler'));
    expect(await terminateIdle(process)).to.deep.equal(['handler']);
  });

  it('lets signal-exit 3 end the process, unless the application also has a handler', async () => {
    const [alone, withHandler] = [new FakeProcess(), new FakeProcess().on('SIGTERM', () => {})];
    for (const process of [alone, withHandler])
      addSoleListener(Object.assign(process, { __signal_exit_emitter__: { count: 1 } }), 1);
    expect([await terminateIdle(alone), await terminateIdle(withHandler)]).to.deep.equal([['signal-exit'], []]);
  });

  it('lets signal-exit 4 end the process', async () => {
    const emitter = Symbol.for('signal-exit emitter');
    const process = new FakeProcess();
    addSoleListener(process, 1);
    Reflect.set(globalThis, emitter, { count: 1 });
    try {
      expect(await terminateIdle(process)).to.deep.equal(['signal-exit']);
    } finally {
      Reflect.deleteProperty(globalThis, emitter);
    }
  });
});
