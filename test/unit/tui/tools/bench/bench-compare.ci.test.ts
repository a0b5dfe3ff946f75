/**
 * Tests `concord bench compare` against mock servers: interleaved runs, medians, tables, wire protocols and process
 * cleanup.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import type { WriteResult } from '../../../../../protocol/client/index.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { DEFAULT_OPTIONS } from '../../../../../tui/config/global-options.js';
import {
  ComparisonRuns,
  type Contender,
  runInterleaved,
} from '../../../../../tui/tools/bench/compare/interleaved-runs.js';
import { type HostedServers, startServers } from '../../../../../tui/tools/bench/compare/server-host.js';
import { ServerProcesses } from '../../../../../tui/tools/bench/compare/server-processes.js';
import { createQuorumWriter } from '../../../../../tui/tools/bench/drivers/concord.js';
import { connectEtcd, findEtcdLeader } from '../../../../../tui/tools/bench/drivers/etcd.js';
import { connectRabbitmq, declareRabbitmqQueue } from '../../../../../tui/tools/bench/drivers/rabbitmq.js';
import { connectRedis } from '../../../../../tui/tools/bench/drivers/redis.js';
import { OTHER_SERVERS, type ServerNodePlacement } from '../../../../../tui/tools/bench/drivers/servers.js';
import { connectZookeeper, findZookeeperLeader } from '../../../../../tui/tools/bench/drivers/zookeeper.js';
import { resolveBenchOptions } from '../../../../../tui/tools/bench/load/options.js';
import { WriteWorkload } from '../../../../../tui/tools/bench/load/write-workload.js';
import { PIPELINE_FAILURES_MAX } from '../../../../../tui/tools/bench/measurement/pipeline.js';
import type { LoadResult } from '../../../../../tui/tools/bench/measurement/results.js';
import { formatBenchReport } from '../../../../../tui/tools/bench/report.js';
import { stub } from '../../../../support/stub.js';

const loadResult = (members: Partial<LoadResult>) =>
  stub<LoadResult>({
    interrupted: false,
    clients: 8,
    size: 256,
    seconds: 3,
    p50_ms: 1234.5,
    p99_ms: 2345.6,
    client_core_share: 0.5,
    other_cores: 0.25,
    elections: 0,
    errors: 0,
    error_codes: {},
    load_before: 1,
    load_after: 2,
    ...members,
  });

/**
 * Creates a fake server to compare, with results for 1 and 64 calls in flight. `rates` has its throughput at 64, one
 * value per round.
 */
function createContender(name: string, rates: number[], measured: string[] = []): Contender {
  return {
    ...{ name, version: '1.2.3', command: 'write', workload: 'put', nodes: 3, durable: 'majority' },
    async measure(report) {
      const per_second = rates.shift();
      if (per_second === undefined) throw new Error(`${name} is gone`);
      measured.push(name);
      report(loadResult({ in_flight: 1, per_second: 7 }));
      report(loadResult({ in_flight: 64, per_second }));
    },
  };
}

describe('benchmark comparison of servers', () => {
  it('measures the servers in rotating order, and reports the median of their runs', async () => {
    const measured: string[] = [];
    const started: string[] = [];
    const runs = new ComparisonRuns();
    const all = [
      createContender('Concord', [900, 100, 200], measured),
      createContender('etcd', [50, 70, 60], measured),
    ];
    await runInterleaved(all, 3, runs, ({ name }, round) => started.push(`${round} ${name}`));
    expect(measured).to.deep.equal(['Concord', 'etcd', 'etcd', 'Concord', 'Concord', 'etcd']);
    expect(started.slice(0, 3)).to.deep.equal(['1 Concord', '1 etcd', '2 etcd']);
    const medians = runs.medians();
    expect(medians.map(({ in_flight, server, per_second }) => [in_flight, server, per_second])).to.deep.equal([
      [1, 'Concord', 7],
      [1, 'etcd', 7],
      [64, 'Concord', 200],
      [64, 'etcd', 60],
    ]);
    expect(medians[2]?.per_second_of).to.deep.equal([900, 100, 200]);
  });

  it('keeps earlier measurements if a server fails, and ignores an interrupted run', async () => {
    const runs = new ComparisonRuns();
    const failure = await runInterleaved(
      [createContender('a', [10]), createContender('b', [5, 15])],
      2,
      runs,
      () => {},
    ).catch(String);
    expect(failure).to.contain('a is gone');
    const last = createContender('c', []);
    runs.add(last, loadResult({ in_flight: 64, per_second: 1, interrupted: true }));
    const rates = runs.medians().filter(({ in_flight }) => in_flight === 64);
    expect(rates.map(({ server, per_second }) => [server, per_second])).to.deep.equal([
      ['a', 10],
      ['b', 10],
    ]);
  });

  it('shows the servers side by side in 80 columns, with their durability and any warnings', () => {
    const runs = new ComparisonRuns();
    const redis: Contender = { ...createContender('Redis', []), version: '7.0.15', nodes: 1, durable: 'memory' };
    const failed = { errors: 3, error_codes: { UNREACHABLE: 1, INVALID: 2 }, elections: 2, client_core_share: 0.97 };
    runs.add(
      createContender('Concord', []),
      loadResult({
        in_flight: 65_536,
        per_second: 87_500,
      }),
    );
    runs.add(
      redis,
      loadResult({
        in_flight: 65_536,
        per_second: 1_234_567,
        ...failed,
      }),
    );
    const report = formatBenchReport(runs.medians(), false);
    for (const line of report.split('\n')) expect(line.length, line).to.be.at.most(80);
    expect(report).to.match(/^ +65536 +Concord +87500 +1235 +2346 +0\.5 +0\.25 +0$/m);
    expect(report).to.match(/^Concord +1\.2\.3 +write +3 +on the disks of a majority$/m);
    expect(report).to.match(/^Redis +7\.0\.15 +write +1 +in memory only$/m);
    expect(report).to.contain('! Redis, 65536 in flight: 3 commands failed: 1 UNREACHABLE, 2 INVALID');
    expect(report).to.contain('! Redis, 65536 in flight: the load generator may be the bottleneck');
    expect(report).to.contain('! Redis, 65536 in flight: 2 elections');
    expect(report).to.not.contain('! Concord');
  });

  it('puts servers in the same table only if they have the same workload and durability', () => {
    const runs = new ComparisonRuns();
    for (const { name, workload, durable } of OTHER_SERVERS)
      runs.add({ ...createContender(name, []), workload, durable }, loadResult({ in_flight: 1, per_second: 7 }));
    const tables = formatBenchReport(runs.medians(), false).split('\n\n').slice(1, -1);
    expect(tables.map((table) => table.match(/^.*:$|(?<=^ +1 +)\w+/gm))).to.deep.equal([
      ['Puts over 1000 keys, on the disks of a majority:', 'etcd', 'ZooKeeper'],
      ['Enqueues into one queue, on the disks of a majority:', 'RabbitMQ'],
      ['Puts over 1000 keys, in memory only:', 'Redis'],
    ]);
  });

  it('rejects --connect, because the benchmark starts every server', () => {
    expect(() => resolveBenchOptions('compare', { ...DEFAULT_OPTIONS, connect: ['a:1'] }))
      .to.throw('--connect')
      .with.property('code', 'USAGE');
  });
});

/** Listens on a free local port while `work` runs. */
async function withListeningServer<T>(server: Server, work: (address: string) => Promise<T>): Promise<T> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  try {
    return await work(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  } finally {
    server.close();
  }
}

describe('the write workload for other servers', () => {
  it('cycles through its keys, and reports the server error once too many writes have failed', async () => {
    const written: string[] = [];
    const write = async (key: string) => void written.push(key);
    const load = new WriteWorkload([{ write }], 32 << 20);
    for (let i = 0; i < 3; i++) await load.createCalls()[0]?.();
    // The workload's size limit allows a server to store only two values of this size.
    expect(written).to.deep.equal(['bench:1', 'bench:0', 'bench:1']);
    load.recordFailures(1, new ConcordError('INVALID', 'a hiccup'));
    await load.checkNoDataLoss();
    load.recordFailures(PIPELINE_FAILURES_MAX, new ConcordError('INVALID', 'no space'));
    expect(await load.checkNoDataLoss().catch(({ message }) => message)).to.equal('no space');
  });

  it('empties a server that retains every write before it is full, and cleans up at the end', async () => {
    const actions: string[] = [];
    const recordCall = (action: string) => async () => void actions.push(action);
    const retainingWriter = {
      write: recordCall('write'),
      purge: recordCall('empty'),
      cleanUp: recordCall('leave'),
      close: () => {},
    };
    const load = new WriteWorkload([retainingWriter, retainingWriter], 4 << 20);
    expect(load.calls_max).to.equal(128);
    await load.drain();
    await load.cleanUp();
    expect(actions).to.deep.equal(['empty', 'leave']);
    expect(new WriteWorkload([{ write: recordCall('write') }], 4 << 20).calls_max).to.equal(Number.POSITIVE_INFINITY);
  });
});

describe('the put workload for Concord', () => {
  it('writes 1,000 keys with the default durability, and starts each connection on its own share of them', async () => {
    const writes = new Map<string, unknown>();
    const set = async (key: string, ...rest: unknown[]) => {
      writes.set(key, rest);
      return stub<WriteResult>();
    };
    const writer = createQuorumWriter(stub({ cache: () => stub({ set }) }), 4);
    for (const call of new WriteWorkload([writer, writer], 4).createCalls()) for (let i = 0; i < 500; i++) await call();
    expect(writes.size).to.equal(1000);
    expect(writes.get('bench:999')).to.deep.equal([Buffer.from('xxxx')]);
  });
});

describe('the benchmark client for Redis', () => {
  it('sends SET commands and matches the responses in order', async () => {
    let received = '';
    const expected = ['a', 'key', 'b']
      .map((key) => `*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}\r\n$4\r\nxxxx\r\n`)
      .join('');
    const server = createServer((socket) => {
      socket.on('data', (chunk) => {
        received += chunk;
        if (received.length < expected.length) return;
        // Split a response across two chunks, which the client must handle.
        socket.write('+OK\r\n-OOM command not al');
        setImmediate(() => socket.write('lowed\r\n+OK\r\n'));
      });
    });
    await withListeningServer(server, async (address) => {
      const writer = await connectRedis(address, 4);
      const responses = await Promise.allSettled(['a', 'key', 'b'].map((key) => writer.write(key)));
      expect(received).to.equal(expected);
      expect(responses.map(({ status }) => status)).to.deep.equal(['fulfilled', 'rejected', 'fulfilled']);
      expect(responses[1]).to.have.nested.property('reason.message').that.contains('OOM command not allowed');
      writer.close();
    });
  });

  it('fails with UNREACHABLE if the connection closes or cannot be opened', async () => {
    const closed = await withListeningServer(
      createServer((socket) => socket.on('data', () => socket.destroy())),
      async (address) => {
        const writer = await connectRedis(address, 4);
        const codes = [];
        for (const key of ['a', 'b']) codes.push(await writer.write(key).catch(({ code }) => code));
        expect(codes).to.deep.equal(['UNREACHABLE', 'UNREACHABLE']);
        return address;
      },
    );
    expect(await connectRedis(closed, 4).catch(({ code }) => code)).to.equal('UNREACHABLE');
  });
});

describe('the benchmark client for etcd', () => {
  it('sends gRPC Put requests and reads the outcome from the trailers', async () => {
    const server = createHttp2Server();
    const requests: Buffer[] = [];
    server.on('stream', (stream, headers) => {
      expect(headers).to.include({ ':path': '/etcdserverpb.KV/Put', 'content-type': 'application/grpc' });
      const chunks: Buffer[] = [];
      stream.on('data', (chunk: Buffer) => chunks.push(chunk));
      stream.on('end', () => {
        const request = Buffer.concat(chunks);
        requests.push(request);
        if (request.includes('full')) {
          stream.respond({ ':status': 200, 'grpc-status': '8', 'grpc-message': 'no space' }, { endStream: true });
          return;
        }
        stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true });
        stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
        stream.end(Buffer.alloc(5));
      });
    });
    await withListeningServer(server, async (address) => {
      const writer = await connectEtcd(address, 300);
      await writer.write('key');
      const rejection = await writer.write('full').catch((error) => error);
      expect(rejection).to.have.property('message').that.contains('no space');
      writer.close();
      expect(await writer.write('late').catch(({ code }) => code)).to.equal('UNREACHABLE');
    });
    // Protobuf field 1 has 3 bytes, and field 2 has 300 bytes (0xac 0x02 as a varint).
    const message = Buffer.concat([Buffer.from('\x0a\x03key\x12\xac\x02', 'latin1'), Buffer.alloc(300, 'x')]);
    expect(requests[0]?.subarray(0, 5)).to.deep.equal(Buffer.from([0, 0, 0, 1, 308 - 256]));
    expect(requests[0]?.subarray(5)).to.deep.equal(message);
  });

  it('finds the leader from the metrics of the nodes', async () => {
    const metrics = (isLeader: number) =>
      createHttpServer((_, response) => {
        response.setHeader('connection', 'close');
        response.end(`# TYPE etcd_server_is_leader gauge\netcd_server_is_leader ${isLeader}\n`);
      });
    await withListeningServer(metrics(0), (follower) =>
      withListeningServer(metrics(1), async (leader) => {
        expect(await findEtcdLeader([follower, leader])).to.equal(leader);
      }),
    );
  });
});

describe('the benchmark client for ZooKeeper', () => {
  /**
   * Encodes a length-prefixed ZooKeeper response. It also serves as the handshake response, whose contents the client
   * ignores.
   */
  const encodeResponse = (request: number, outcome: number) => {
    const buffer = Buffer.alloc(20);
    buffer.writeInt32BE(16);
    buffer.writeInt32BE(request, 4);
    buffer.writeInt32BE(outcome, 16);
    return buffer;
  };

  it('opens a session, creates a key and sets its value', async () => {
    let received = Buffer.alloc(0);
    const frames: Buffer[] = [];
    const outcomes = [0, -110, 0, -4];
    const server = createServer((socket) => {
      socket.on('data', (chunk) => {
        received = Buffer.concat([received, Buffer.from(chunk)]);
        while (received.length >= 4 && received.length >= 4 + received.readInt32BE()) {
          const end = 4 + received.readInt32BE();
          const response = encodeResponse(frames.length, outcomes[frames.length] ?? 0);
          frames.push(received.subarray(4, end));
          received = received.subarray(end);
          socket.write(response.subarray(0, 7));
          setImmediate(() => socket.write(response.subarray(7)));
        }
      });
    });
    await withListeningServer(server, async (address) => {
      const writer = await connectZookeeper(address, 4);
      // The error "node exists" (-110) counts as success.
      await writer.createKey?.('a');
      await writer.write('a');
      expect(await writer.write('a').catch(({ message }) => message)).to.contain('error -4');
      writer.close();
    });
    // Request 2 has type 5 (setData), followed by the path, the value and version -1 (any).
    const setData = '\0\0\0\x02\0\0\0\x05\0\0\0\x02/a\0\0\0\x04xxxx\xff\xff\xff\xff';
    expect(frames[2]?.toString('latin1')).to.equal(setData);
    expect(frames[0]).to.have.length(4 + 8 + 4 + 8 + 4 + 16);
  });

  it('pings a server that withholds a response until the next request', async () => {
    const requests: Buffer[] = [];
    const server = createServer((socket) =>
      socket.on('data', (request: Buffer) => {
        const count = requests.push(request);
        if (count === 1) socket.write(encodeResponse(0, 0));
        if (count === 3) socket.write(Buffer.concat([encodeResponse(1, 0), encodeResponse(-2, 0)]));
      }),
    );
    await withListeningServer(server, async (address) => {
      const writer = await connectZookeeper(address, 4);
      await writer.write('a');
      writer.close();
    });
    expect(requests[2]?.toString('hex')).to.equal('00000008fffffffe0000000b');
  });

  it('finds the leader with the `srvr` command', async () => {
    const createMockServer = (mode: string) =>
      createServer((socket) =>
        socket.once('data', (request) => socket.end(`${request}` === 'srvr' ? `Mode: ${mode}\n` : '')),
      );
    await withListeningServer(createMockServer('follower'), (follower) =>
      withListeningServer(createMockServer('leader'), async (leader) => {
        expect(await findZookeeperLeader([follower, leader])).to.equal(leader);
      }),
    );
  });
});

describe('the benchmark client for RabbitMQ', () => {
  interface AmqpFrame {
    readonly type: number;
    readonly content: Buffer;
  }
  /** Encodes an AMQP method frame from the server, followed by the bytes of its fields. */
  const method = (kind: number, id: number, ...fields: number[]) => {
    const content = [0, kind, 0, id, ...fields];
    return Buffer.from([1, 0, 1, 0, 0, 0, content.length, ...content, 0xce]);
  };
  const encodeShortString = (value: string) => [value.length, ...Buffer.from(value)];
  const ack = (message: number, isMultiple = false) => method(60, 80, ...[0, 0, 0, 0, 0, 0, 0, message], +isMultiple);
  /** Creates a mock server that responds like RabbitMQ, unless `override` returns a response for the method. */
  const createMockServer = (
    frames: AmqpFrame[],
    override: (methodId: string) => Buffer | undefined = () => undefined,
  ) =>
    createServer((socket) => {
      let received = Buffer.alloc(0);
      socket.on('error', () => {});
      socket.on('data', (chunk) => {
        received = Buffer.concat([received, Buffer.from(chunk)]);
        if (received.subarray(0, 4).toString() === 'AMQP') {
          expect(received.toString('latin1')).to.equal('AMQP\0\0\x09\x01');
          received = received.subarray(8);
          socket.write(method(10, 10, 0, 9));
        }
        while (received.length >= 7 && received.length >= 8 + received.readUInt32BE(3)) {
          const end = 7 + received.readUInt32BE(3);
          expect(received[end]).to.equal(0xce);
          const frame = { type: received[0] ?? 0, content: received.subarray(7, end) };
          received = received.subarray(end + 1);
          frames.push(frame);
          if (frame.type !== 1) continue;
          const [kind, id] = [frame.content.readUInt16BE(0), frame.content.readUInt16BE(2)];
          const customResponse = override(`${kind}.${id}`);
          if (customResponse !== undefined) socket.write(customResponse);
          // In AMQP, the server responds to start-ok with tune, not at all to tune-ok and publish, and to any other
          // method with the next method ID.
          else if (kind === 10 && id === 11) socket.write(method(10, 30, 7, 0xff, 0, 2, 0, 0, 0, 60));
          else if (id !== 31 && kind !== 60) socket.write(method(kind, id + 1));
        }
      });
    });
  const methodFrames = (frames: readonly AmqpFrame[], kind: number, id: number) =>
    frames.filter(({ type, content }) => type === 1 && content[1] === kind && content[3] === id);

  it('publishes persistent messages, and handles single and cumulative confirms', async () => {
    const frames: AmqpFrame[] = [];
    let published = 0;
    const responses = Buffer.concat([method(60, 120, 0, 0, 0, 0, 0, 0, 0, 2, 0), ack(3), ack(5, true)]);
    const server = createMockServer(frames, (method) => {
      if (method !== '60.40') return undefined;
      published++;
      return published === 5 ? responses : Buffer.alloc(0);
    });
    await withListeningServer(server, async (address) => {
      const writer = await connectRabbitmq(address, 4);
      const order: number[] = [];
      const writes = [1, 2, 3, 4, 5].map((i) => writer.write('any').finally(() => order.push(i)));
      const outcomes = await Promise.allSettled(writes);
      expect(outcomes.map(({ status }) => status === 'fulfilled')).to.deep.equal([true, false, true, true, true]);
      expect(order).to.deep.equal([2, 3, 1, 4, 5]);
      await writer.purge?.();
      await writer.cleanUp?.();
      writer.close();
    });
    const types = frames.slice(-17).map(({ type }) => type);
    expect(types).to.deep.equal([...[1, 2, 3], ...[1, 2, 3], ...[1, 2, 3], ...[1, 2, 3], ...[1, 2, 3], 1, 1]);
    const [publish, header, body] = frames.slice(-17).map(({ content }) => content.toString('latin1'));
    expect(publish).to.equal('\0\x3c\0\x28\0\0\0\x05bench\0');
    // The content header has body size 4 and delivery mode 2 (persistent).
    expect(header).to.equal('\0\x3c\0\0\0\0\0\0\0\0\0\x04\x10\0\x02');
    expect(body).to.equal('xxxx');
    expect(methodFrames(frames, 50, 30)).to.have.length(1);
    expect(methodFrames(frames, 50, 40)).to.have.length(1);
  });

  it('splits a large message into several frames', async () => {
    const frames: AmqpFrame[] = [];
    await withListeningServer(
      createMockServer(frames, (method) => (method === '60.40' ? ack(1) : undefined)),
      async (address) => {
        const writer = await connectRabbitmq(address, 300_000);
        await writer.write('any');
        // The purge response arrives only after the server has received all earlier frames.
        await writer.purge?.();
        writer.close();
      },
    );
    const parts = frames.filter(({ type }) => type === 3).map(({ content }) => content.length);
    expect(parts).to.deep.equal([131_064, 131_064, 37_872]);
  });

  it('uses the node that declares the queue as leader, and checks that the other nodes know the queue', async () => {
    const [leader, follower]: [AmqpFrame[], AmqpFrame[]] = [[], []];
    await withListeningServer(createMockServer(leader), (firstAddress) =>
      withListeningServer(createMockServer(follower), async (secondAddress) =>
        expect(await declareRabbitmqQueue([firstAddress, secondAddress])).to.equal(firstAddress),
      ),
    );
    const [declareFrame, request] = [leader, follower].map((frames) => methodFrames(frames, 50, 10)[0]?.content);
    expect(declareFrame?.toString('latin1')).to.contain('x-queue-typeS\0\0\0\x06quorum');
    // Flags: 2 is durable, and 3 is durable and passive (the queue must already exist).
    expect([declareFrame?.[12], request?.[12]]).to.deep.equal([2, 3]);
    const unknown = method(20, 40, 1, 148, ...encodeShortString('NOT_FOUND - no queue'), 0, 50, 0, 10);
    const serverWithoutQueue = createMockServer([], (method) => (method === '50.10' ? unknown : undefined));
    await withListeningServer(createMockServer([]), (firstAddress) =>
      withListeningServer(serverWithoutQueue, async (secondAddress) =>
        expect(await declareRabbitmqQueue([firstAddress, secondAddress]).catch(({ message }) => message)).to.contain(
          'NOT_FOUND',
        ),
      ),
    );
  });

  it('fails with the reason if the server blocks publishers, and with UNREACHABLE if the connection closes', async () => {
    const blocked = method(10, 60, ...encodeShortString('low on memory'));
    await withListeningServer(
      createMockServer([], (method) => (method === '60.40' ? blocked : undefined)),
      async (address) => {
        const writer = await connectRabbitmq(address, 4);
        const failures = [];
        for (const key of ['a', 'b']) failures.push(await writer.write(key).catch(({ message }) => message));
        expect(failures[0]).to.contain('low on memory');
        expect(failures[1]).to.equal(failures[0]);
      },
    );
    const closed = createServer((socket) => socket.on('data', () => socket.destroy()));
    const address = await withListeningServer(closed, async (address) => {
      expect(await connectRabbitmq(address, 4).catch(({ code }) => code)).to.equal('UNREACHABLE');
      return address;
    });
    expect(await connectRabbitmq(address, 4).catch(({ code }) => code)).to.equal('UNREACHABLE');
  });
});

describe('server processes for benchmark comparisons', () => {
  const [etcd] = OTHER_SERVERS;
  const plan = { id: 'redis', name: 'Mock', program: process.execPath, nodes: 1, portsPerNode: 1 } as const;

  it('starts a process on the assigned port, and removes the process and its directory at the end', async () => {
    const processes = new ServerProcesses();
    let own = '';
    const createSettings = ({ addresses: [[address = ''] = []], directory }: ServerNodePlacement) => {
      own = directory;
      return { args: ['-e', `net.createServer().listen(${address.split(':')[1]}, '127.0.0.1')`] };
    };
    const { pids } = await processes.start({ ...plan, createSettings });
    const pid = pids['redis1'] ?? 0;
    expect([process.kill(pid, 0), existsSync(own)]).to.deep.equal([true, true]);
    await processes.stopAndDeleteData();
    expect(() => process.kill(pid, 0)).to.throw('ESRCH');
    expect(existsSync(own)).to.equal(false);
  });

  it('starts a server after its dependency is listening, and passes it the address of the dependency', async () => {
    const processes = new ServerProcesses();
    const listen = "net.createServer().listen(process.env.OWN, '127.0.0.1')";
    const portOf = (address = '') => address.split(':')[1] ?? '';
    const createSettings = ({ addresses, dependencyAddress }: ServerNodePlacement) => ({
      // The mock server process exits if its dependency is not listening yet.
      args: ['-e', dependencyAddress === '' ? listen : `net.connect(process.env.OTHER, '127.0.0.1', () => ${listen})`],
      extraEnv: { OWN: portOf(addresses[0]?.[0]), OTHER: portOf(dependencyAddress) },
    });
    const dependency = { ...plan, id: 'first', createSettings };
    const { addresses, pids } = await processes.start({ ...plan, dependency, createSettings });
    expect([addresses.length, Object.keys(pids)]).to.deep.equal([1, ['redis1']]);
    await processes.stopAndDeleteData();
  });

  it('reports why a process failed to start', async () => {
    const failure = async (program: string, ...args: string[]) => {
      const processes = new ServerProcesses();
      const start = processes.start({ ...plan, program, createSettings: () => ({ args }) });
      const { code, message } = await start.then(
        () => expect.fail('it started'),
        (error) => error,
      );
      await processes.stopAndDeleteData();
      return `${code} ${message}`;
    };
    expect(await failure('sh', '-c', 'echo no such option; exit 1')).to.match(
      /^START_FAILED Mock at .*no such option$/,
    );
    expect(await failure('/nowhere/mock')).to.match(/^START_FAILED Mock at .* exited during startup$/);
  });

  /** Runs `work` with a fake `redis-server` on the PATH that executes the script `program`. */
  async function withFakeRedis(
    program: string,
    work: (hold: (signal: AbortSignal) => Promise<HostedServers>) => Promise<void>,
  ) {
    const directory = mkdtempSync(join(tmpdir(), 'mock-server-'));
    const originalPath = process.env['PATH'];
    writeFileSync(join(directory, 'redis-server'), `#!${process.execPath}\n${program};\n`, { mode: 0o755 });
    process.env['PATH'] = `${directory}:${originalPath}`;
    const redis = OTHER_SERVERS.filter(({ id }) => id === 'redis');
    await work((signal) => startServers(redis, signal)).finally(() => {
      process.env['PATH'] = originalPath;
      rmSync(directory, { recursive: true });
    });
  }

  it('runs the servers under a supervising process, and stops them when that process ends', async () => {
    const listen =
      "require('net').createServer().listen(process.argv[process.argv.indexOf('--port') + 1], '127.0.0.1')";
    await withFakeRedis(listen, async (hold) => {
      const interruption = new AbortController();
      const held = await hold(interruption.signal);
      // An interrupt leaves the servers running, because the benchmark reports its partial results before it stops
      // them.
      interruption.abort();
      const pid = held.running.get('redis')?.pids['redis1'] ?? 0;
      expect(process.kill(pid, 0)).to.equal(true);
      await held.stop();
      expect(() => process.kill(pid, 0)).to.throw('ESRCH');
    });
  });

  it('stops the servers if the benchmark is interrupted before they listen', async () => {
    const file = join(mkdtempSync(join(tmpdir(), 'mock-pid-')), 'pid');
    const idle = `require('fs').writeFileSync('${file}', String(process.pid)); setInterval(() => {}, 1000)`;
    await withFakeRedis(idle, async (hold) => {
      const interruption = new AbortController();
      const code = hold(interruption.signal).catch((error) => error.code);
      while (!existsSync(file) || readFileSync(file, 'utf8') === '') await sleep(20);
      interruption.abort();
      expect(await code).to.equal('CANCELLED');
      expect(() => process.kill(Number(readFileSync(file, 'utf8')), 0)).to.throw('ESRCH');
      expect(await hold(interruption.signal).catch((error) => error.code)).to.equal('CANCELLED');
    });
    rmSync(dirname(file), { recursive: true });
  });

  it('configures the nodes of a multi-node server with the addresses of their peers', () => {
    const addresses = [
      ['h:1', 'h:2'],
      ['h:3', 'h:4'],
    ];
    const place = { index: 1, addresses, directory: '/data', dependencyAddress: '' };
    const words = etcd?.createSettings(place).args ?? [];
    const value = (option: string) => words[words.indexOf(option) + 1];
    expect(value('--initial-cluster')).to.equal('e1=http://h:2,e2=http://h:4');
    const own = [value('--name'), value('--listen-client-urls'), value('--listen-peer-urls'), value('--data-dir')];
    expect(own).to.deep.equal(['e2', 'http://h:3', 'http://h:4', '/data']);
    const settingsOf = (serverId: string, serverPlace: ServerNodePlacement) =>
      OTHER_SERVERS.find(({ id }) => id === serverId)?.createSettings(serverPlace);
    const zookeeper = settingsOf('zookeeper', { ...place, addresses: [addresses.flat(), ['h:5', 'h:6', 'h:7']] });
    expect(zookeeper?.files?.['myid']).to.equal('2');
    expect(zookeeper?.files?.['zoo.cfg']?.split('\n')).to.include.members([
      'clientPort=5',
      'server.1=h:2:3',
      'server.2=h:6:7',
    ]);
    const rabbitmq = settingsOf('rabbitmq', { ...place, dependencyAddress: '127.0.0.1:9' });
    expect(rabbitmq?.files?.['rabbitmq.conf']?.split('\n')).to.include.members([
      'listeners.tcp.1 = h:3',
      'cluster_formation.classic_config.nodes.1 = rabbitmq1@localhost',
      'cluster_formation.classic_config.nodes.2 = rabbitmq2@localhost',
    ]);
    expect(rabbitmq?.extraEnv).to.include({
      ...{ HOME: '/data', ERL_EPMD_ADDRESS: '127.0.0.1', ERL_EPMD_PORT: '9' },
      ...{ RABBITMQ_NODENAME: 'rabbitmq2@localhost', RABBITMQ_DIST_PORT: '4' },
    });
  });
});
