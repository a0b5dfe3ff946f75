/** The conformance suite for `Env`, which the real implementation and each simulated implementation must pass. */
import { expect } from 'chai';
import type { Env, Listener, Socket, SocketHandlers } from '../../../protocol/platform/env.js';

/** An `Env` implementation with the hooks that the conformance suite needs. */
export interface EnvUnderTest {
  readonly env: Env;
  /** An unused address to listen on, such as "127.0.0.1:0". Port 0 means any free port. */
  readonly address: string;
  /** Runs the environment until `condition` is true. Rejects if it never becomes true. */
  until(condition: () => boolean): Promise<void>;
}

/** Socket handlers that record every event and all received data. */
class SocketRecorder implements SocketHandlers {
  readonly events: string[] = [];
  readonly chunks: Buffer[] = [];
  error: Error | null = null;

  open(): void {
    this.events.push('open');
  }
  data(chunk: Buffer): void {
    this.chunks.push(Buffer.from(chunk));
    if (this.events.at(-1) !== 'data') this.events.push('data');
  }
  drain(): void {
    this.events.push('drain');
  }
  close(error: Error | null): void {
    this.events.push('close');
    this.error = error;
  }
  get text(): string {
    return Buffer.concat(this.chunks).toString();
  }
  get closed(): boolean {
    return this.events.includes('close');
  }
}

/** Both ends of a connection: `near` is the client's socket, and `far` is the socket that the listener accepted. */
interface SocketPair {
  near: Socket;
  nearEvents: SocketRecorder;
  far: Socket;
  farEvents: SocketRecorder;
  listener: Listener;
}

/** Registers the conformance suite for the `Env` implementation that `make` creates. */
export function describeEnvCompliance(name: string, make: () => EnvUnderTest): void {
  describe(`Env conformance: ${name}`, () => {
    let subject: EnvUnderTest;
    let env: Env;
    let cleanups: (() => void)[];

    beforeEach(() => {
      subject = make();
      env = subject.env;
      cleanups = [];
    });
    afterEach(() => {
      for (const cleanup of cleanups) cleanup();
    });

    async function listen(address: string, accept: (socket: Socket) => SocketHandlers): Promise<Listener> {
      const result: { error?: Error | null; listener?: Listener | null } = {};
      env.network.listen(address, accept, (error, listener) => Object.assign(result, { error, listener }));
      await subject.until(() => result.error !== undefined);
      const { error, listener } = result;
      if (!listener) throw error;
      cleanups.push(() => listener.close(() => {}));
      return listener;
    }

    async function connectPair(): Promise<SocketPair> {
      const farEvents = new SocketRecorder();
      let far: Socket | undefined;
      const listener = await listen(subject.address, (socket) => {
        far = socket;
        return farEvents;
      });
      const nearEvents = new SocketRecorder();
      const near = env.network.connect(listener.address, nearEvents);
      await subject.until(() => far !== undefined && nearEvents.events.includes('open'));
      if (far === undefined) throw new Error('no connection was accepted');
      const accepted = far;
      cleanups.push(
        () => near.destroy(),
        () => accepted.destroy(),
      );
      return { near, nearEvents, far: accepted, farEvents, listener };
    }

    /** Waits long enough for any pending event to be delivered. */
    async function settle(): Promise<void> {
      let done = false;
      env.scheduler.after(20, () => {
        done = true;
      });
      await subject.until(() => done);
    }

    describe('network', () => {
      it('delivers all bytes in order in both directions', async () => {
        const { near, nearEvents, far, farEvents } = await connectPair();
        let sent = '';
        for (let i = 0; i < 500; i++) {
          sent += `${i},`;
          near.write(Buffer.from(`${i},`));
          far.write(Buffer.from(`${i},`));
        }
        await subject.until(() => farEvents.text.length >= sent.length && nearEvents.text.length >= sent.length);
        expect(farEvents.text).to.equal(sent);
        expect(nearEvents.text).to.equal(sent);
      });

      it('emits open once to the connecting side, and never synchronously from connect()', async () => {
        const listener = await listen(subject.address, () => new SocketRecorder());
        const events = new SocketRecorder();
        const socket = env.network.connect(listener.address, events);
        expect(events.events).to.deep.equal([]);
        cleanups.push(() => socket.destroy());
        await subject.until(() => events.events.length > 0);
        await settle();
        expect(events.events).to.deep.equal(['open']);
      });

      it('sends data that was written before the connection opened', async () => {
        const farEvents = new SocketRecorder();
        const listener = await listen(subject.address, () => farEvents);
        const socket = env.network.connect(listener.address, new SocketRecorder());
        socket.write(Buffer.from('early'));
        cleanups.push(() => socket.destroy());
        await subject.until(() => farEvents.text === 'early');
      });

      it('allows a written buffer to be reused once buffered() is 0', async () => {
        const { near, farEvents } = await connectPair();
        const buffer = Buffer.alloc(1000);
        for (let i = 0; i < 100; i++) {
          near.write(buffer.fill(`${i % 10}`));
          await subject.until(() => near.buffered() === 0);
        }
        buffer.fill('x');
        await subject.until(() => farEvents.text.length === 100_000);
        expect(farEvents.text).to.equal(Array.from({ length: 100 }, (_, i) => `${i % 10}`.repeat(1000)).join(''));
      });

      it('flushes pending data on end(), then emits close exactly once on both sides', async () => {
        const { near, nearEvents, farEvents } = await connectPair();
        near.write(Buffer.alloc(300_000, 'x'));
        near.end();
        await subject.until(() => farEvents.closed && nearEvents.closed);
        await settle();
        expect(farEvents.text).to.have.length(300_000);
        expect(farEvents.events).to.deep.equal(['data', 'close']);
        expect(nearEvents.events.filter((event) => event !== 'drain')).to.deep.equal(['open', 'close']);
        expect(farEvents.error).to.equal(null);
      });

      it('emits close exactly once on both sides after destroy(), and never synchronously', async () => {
        const { near, nearEvents, farEvents } = await connectPair();
        near.destroy();
        near.destroy();
        expect(nearEvents.closed).to.equal(false);
        await subject.until(() => farEvents.closed && nearEvents.closed);
        await settle();
        expect(nearEvents.events).to.deep.equal(['open', 'close']);
        expect(farEvents.events).to.deep.equal(['close']);
      });

      it("makes socket.ended(), if implemented, return true once the peer's close has been reported", async () => {
        const { near, nearEvents, far } = await connectPair();
        expect(near.ended?.() ?? false).to.equal(false);
        far.destroy();
        await subject.until(() => nearEvents.closed);
        expect(near.ended?.() ?? true).to.equal(true);
      });

      it('delivers no data after destroy()', async () => {
        const { near, far, farEvents } = await connectPair();
        far.destroy();
        near.write(Buffer.from('late'));
        await subject.until(() => farEvents.closed);
        await settle();
        expect(farEvents.text).to.equal('');
      });

      it('emits close with an error, and no open, if nothing listens at the address', async () => {
        const listener = await listen(subject.address, () => new SocketRecorder());
        let isPortFree = false;
        listener.close(() => {
          isPortFree = true;
        });
        await subject.until(() => isPortFree);
        const events = new SocketRecorder();
        env.network.connect(listener.address, events);
        await subject.until(() => events.closed);
        await settle();
        expect(events.events).to.deep.equal(['close']);
        expect(events.error).to.be.instanceOf(Error);
      });

      it('emits close, and no open, if the socket is destroyed before it connects', async () => {
        const listener = await listen(subject.address, () => new SocketRecorder());
        const events = new SocketRecorder();
        env.network.connect(listener.address, events).destroy();
        await subject.until(() => events.closed);
        await settle();
        expect(events.events).to.deep.equal(['close']);
      });

      it('applies backpressure to the writer while the reader is paused, and loses no data', async () => {
        const { near, nearEvents, far, farEvents } = await connectPair();
        far.pause();
        const piece = Buffer.alloc(1 << 20, 'x');
        let written = 0;
        let accepted = true;
        // The operating system buffers a few megabytes before the socket starts to buffer.
        while (accepted || near.buffered() < piece.length) {
          accepted = near.write(piece);
          written += piece.length;
          expect(written).to.be.below(64 << 20);
          await settle();
        }
        // Ignore drain events for the data that the operating system has accepted so far.
        nearEvents.events.length = 0;
        await settle();
        expect(near.buffered()).to.be.above(0);
        expect(farEvents.text.length).to.be.below(written);
        expect(nearEvents.events).to.not.include('drain');
        far.resume();
        await subject.until(() => near.buffered() === 0 && nearEvents.events.includes('drain'));
        await subject.until(() => farEvents.chunks.reduce((sum, chunk) => sum + chunk.length, 0) === written);
      });

      it('fails to listen with EADDRINUSE if the address is in use', async () => {
        const listener = await listen(subject.address, () => new SocketRecorder());
        const outcome: { error?: Error | null; listener?: Listener | null } = {};
        env.network.listen(
          listener.address,
          () => new SocketRecorder(),
          (error, second) => Object.assign(outcome, { error, listener: second }),
        );
        expect(outcome).to.deep.equal({});
        await subject.until(() => outcome.error !== undefined);
        expect(outcome.error).to.have.property('code', 'EADDRINUSE');
        expect(outcome.listener).to.equal(null);
      });

      it('frees the port when a listener closes, and keeps its connections open', async () => {
        const { near, farEvents, listener } = await connectPair();
        let isPortFree = false;
        listener.close(() => {
          isPortFree = true;
        });
        await subject.until(() => isPortFree);
        await listen(listener.address, () => new SocketRecorder());
        near.write(Buffer.from('still here'));
        await subject.until(() => farEvents.text === 'still here');
      });

      it('reports the remote address on both ends', async () => {
        const { near, far, listener } = await connectPair();
        expect(near.remote).to.equal(listener.address);
        expect(far.remote).to.match(/:\d+$/);
      });
    });

    describe('scheduler', () => {
      it('fires timers in deadline order, never early, and skips cancelled timers', async () => {
        const { scheduler } = env;
        const start = scheduler.now();
        const ran: [number, number][] = [];
        for (const delay of [30, 10, 20]) scheduler.after(delay, () => ran.push([delay, scheduler.now() - start]));
        const cancelled = scheduler.after(15, () => ran.push([15, 0]));
        cancelled.cancel();
        await subject.until(() => ran.length === 3);
        expect(ran.map(([delay]) => delay)).to.deep.equal([10, 20, 30]);
        for (const [delay, elapsed] of ran) expect(elapsed).to.be.at.least(delay);
        cancelled.cancel();
      });

      it('never runs a timer or a deferred task synchronously', async () => {
        const { scheduler } = env;
        const ran: string[] = [];
        scheduler.after(0, () => ran.push('after'));
        scheduler.defer(() => ran.push('defer'));
        expect(ran).to.deep.equal([]);
        await subject.until(() => ran.length === 2);
      });

      it('runs deferred tasks in order', async () => {
        const ran: number[] = [];
        for (let i = 0; i < 5; i++) env.scheduler.defer(() => ran.push(i));
        await subject.until(() => ran.length === 5);
        expect(ran).to.deep.equal([0, 1, 2, 3, 4]);
      });

      it('has a monotonic clock', async () => {
        let last = env.scheduler.now();
        for (let i = 0; i < 10; i++) {
          await settle();
          expect(env.scheduler.now()).to.be.above(last);
          last = env.scheduler.now();
        }
      });
    });

    describe('random number generator', () => {
      it('returns varied 32-bit unsigned integers from the whole range', () => {
        const values = Array.from({ length: 2000 }, () => env.random.uint32());
        for (const value of values) expect(value).to.equal(value >>> 0);
        expect(new Set(values).size).to.be.above(1900);
        expect(values.filter((value) => value >= 2 ** 31).length).to.be.within(800, 1200);
      });
    });
  });
}
