/** Tests `npm run bench:compare` against mock servers: interleaved runs, tables, wire protocols and process cleanup. */
import { existsSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { createServer as createHttp2Server, type ServerHttp2Stream } from 'node:http2';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { expect } from 'chai';
import type { WriteResult } from '../../../protocol/client/index.js';
import { ConcordError } from '../../../protocol/errors.js';
import { PIPELINE_FAILURES_MAX } from '../../../tui/tools/bench/measurement/pipeline.js';
import type { LoadResult } from '../../../tui/tools/bench/measurement/results.js';
import { createQuorumWriter } from '../../bench/compare/concord.js';
import { connectEtcd, findEtcdLeader } from '../../bench/compare/etcd.js';
import { connectRedis } from '../../bench/compare/redis.js';
import { formatComparison } from '../../bench/compare/report.js';
import { OTHER_SERVERS } from '../../bench/compare/servers.js';
import { WriteWorkload } from '../../bench/compare/write-workload.js';
import { measureInTurns } from '../../bench/comparisons.js';
import { type ServerNodePlacement, ServerProcesses } from '../../support/processes/server-processes.js';
import { stub } from '../../support/stub.js';

const loadResult = (members: Partial<LoadResult>) =>
  stub<LoadResult>({
    p50_ms: 1234.5,
    p99_ms: 2345.6,
    client_core_share: 0.5,
    other_cores: 0.25,
    elections: 0,
    errors: 0,
    error_codes: {},
    ...members,
  });

describe('benchmark comparison of servers', () => {
  it('measures the servers in rotating order', async () => {
    let turn = 0;
    const turns = await measureInTurns(['Concord', 'etcd'], 3, async () => ++turn);
    expect(turns).to.deep.equal({ Concord: [1, 4, 5], etcd: [2, 3, 6] });
  });

  it('shows medians in 80 columns, with a table for each durability and any warnings', () => {
    const failed = { errors: 3, error_codes: { UNREACHABLE: 1, INVALID: 2 }, elections: 2, client_core_share: 0.97 };
    const runs = [90_000, 10_000, 87_500].map((per_second) => loadResult({ per_second }));
    const [majority, memory, warnings] = formatComparison([
      { name: 'Concord', durable: 'majority', in_flight: 65_536, runs },
      { name: 'Redis', durable: 'memory', in_flight: 65_536, runs: [loadResult({ per_second: 1_234_567, ...failed })] },
    ]);
    for (const line of `${majority}\n${memory}`.split('\n')) expect(line.length, line).to.be.at.most(80);
    expect(majority).to.match(/majority:\n.*\n +65536 +Concord +87500 +1235 +2346 +0\.5 +0\.25$/);
    expect(memory).to.match(/in memory only:\n.*\n +65536 +Redis +1234567 .*$/);
    expect(warnings?.split('\n')).to.deep.equal([
      '! Redis, 65536 in flight: 3 commands failed: 1 UNREACHABLE, 2 INVALID',
      '! Redis, 65536 in flight: 2 elections',
      '! Redis, 65536 in flight: the load generator may be the bottleneck',
    ]);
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
      await writer.close();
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
    server.on('stream', (stream: ServerHttp2Stream, headers) => {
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
      await writer.close();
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

  it('configures the nodes of a multi-node server with the addresses of their peers', () => {
    const addresses = [
      ['h:1', 'h:2'],
      ['h:3', 'h:4'],
    ];
    const place = { index: 1, addresses, directory: '/data' };
    const words = etcd?.createSettings(place).args ?? [];
    const value = (option: string) => words[words.indexOf(option) + 1];
    expect(value('--initial-cluster')).to.equal('e1=http://h:2,e2=http://h:4');
    const own = [value('--name'), value('--listen-client-urls'), value('--listen-peer-urls'), value('--data-dir')];
    expect(own).to.deep.equal(['e2', 'http://h:3', 'http://h:4', '/data']);
  });
});
