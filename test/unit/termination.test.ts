/** How a process with workers ends on signals. */
import { EventEmitter, once } from 'node:events';
import { expect } from 'chai';
import { ShutdownSignals, type SignalProcess } from '../../protocol/client/queues/termination.js';
import { SIGNAL_DEBOUNCE_MS } from '../../protocol/signal-echoes.js';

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

  /** Goes on until all that repeats a signal would have come. */
  const echoesEnd = () => new Promise((resolve) => setTimeout(resolve, SIGNAL_DEBOUNCE_MS + 50));

  it('notifies all workers on the first signal, and restores the default handling for a second signal', async () => {
    const process = new FakeProcess();
    const told: string[] = [];
    const termination = new ShutdownSignals(process);
    termination.listen(() => told.push('a'));
    termination.listen(() => told.push('b'));
    process.emit('SIGTERM', 'SIGTERM');
    expect(told).to.deep.equal(['a', 'b']);
    await echoesEnd();
    expect([process.listenerCount('SIGTERM'), process.listenerCount('SIGINT')]).to.deep.equal([0, 0]);
  });

  it('treats Ctrl-C and the copy that npm forwards as one signal', async () => {
    const process = new FakeProcess();
    let told = 0;
    new ShutdownSignals(process).listen(() => told++);
    for (const _ of ['keyboard', 'npm']) {
      expect(process.listenerCount('SIGINT'), 'otherwise the signal would interrupt the job').to.equal(1);
      process.emit('SIGINT', 'SIGINT');
    }
    await echoesEnd();
    expect(told).to.equal(1);
    expect(process.listenerCount('SIGINT'), 'a later signal terminates the process').to.equal(0);
  });

  it('re-raises the signal if all workers have finished and the process is still running', async () => {
    const process = new FakeProcess();
    const finished = new ShutdownSignals(process, 1).listen(() => finished());
    const ended = once(process, 'ended');
    process.emit('SIGTERM', 'SIGTERM');
    // What has ended the wait here is a timer that keeps no process.
    const awake = setInterval(() => {}, 10);
    expect(await ended).to.deep.equal([7, 'SIGTERM']);
    clearInterval(awake);
  });

  it('exits explicitly as PID 1 of a container, which ignores its own signals', async () => {
    const process = new FakeProcess(1);
    const finished = new ShutdownSignals(process, 1).listen(() => finished());
    const ended = once(process, 'ended');
    process.emit('SIGTERM', 'SIGTERM');
    const awake = setInterval(() => {}, 10);
    expect(await ended).to.deep.equal(['exit', 143]);
    clearInterval(awake);

    const busy = new FakeProcess(1);
    new ShutdownSignals(busy).listen(() => {});
    busy.emit('SIGINT', 'SIGINT');
    await echoesEnd();
    const atOnce = once(busy, 'ended');
    busy.emit('SIGINT', 'SIGINT');
    expect(await atOnce, 'exits on the second signal').to.deep.equal(['exit', 130]);
  });

  it('notifies workers that start after the signal', async () => {
    const process = new FakeProcess();
    const termination = new ShutdownSignals(process);
    termination.listen(() => {});
    process.emit('SIGTERM', 'SIGTERM');
    await new Promise<void>((told) => termination.listen(told));
    await echoesEnd();
    expect(process.listenerCount('SIGTERM'), 'a second signal ends the process immediately').to.equal(0);
  });

  it('does not end a process that has its own signal handler, and lets later workers run', async () => {
    const process = new FakeProcess();
    process.on('SIGINT', () => {});
    const termination = new ShutdownSignals(process, 1);
    const finished = termination.listen(() => finished());
    process.emit('SIGINT', 'SIGINT');
    await new Promise((resolve) => setTimeout(resolve, 10));
    let told = 0;
    termination.listen(() => told++);
    await new Promise(setImmediate);
    expect(told).to.equal(0);
    process.emit('SIGINT', 'SIGINT');
    expect(told).to.equal(1);
  });

  it('removes its signal handlers when no worker is left', () => {
    const process = new FakeProcess();
    new ShutdownSignals(process).listen(() => {})();
    expect(process.listenerCount('SIGTERM')).to.equal(0);
  });
});
