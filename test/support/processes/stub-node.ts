/**
 * A stub node for supervisor tests. It accepts the node flags, listens, reports that it is ready, and exits on SIGTERM
 * or when the supervisor is gone. A keyword in the file `<data>/stub` makes it misbehave.
 */
import { existsSync, readFileSync, writeFileSync, writeSync } from 'node:fs';
import { createServer, Socket } from 'node:net';
import { join } from 'node:path';
import { parseArgs } from 'node:util';

const stringOption = { type: 'string', default: '' } as const;
const { values } = parseArgs({
  options: {
    ...{ id: stringOption, listen: stringOption, data: stringOption, cluster: stringOption, 'keeper-fd': stringOption },
    peers: { type: 'string' },
    join: { type: 'string' },
    ...{ faults: { type: 'boolean' }, 'faults-hold-writes': { type: 'boolean' } },
    // The supervisor passes this flag even for a temporary cluster that has no configuration file.
    'cache-flush-ms': { type: 'string' },
    'skipped-time-file': { type: 'string' },
    'owner-only': { type: 'boolean' },
  },
});

const dataDirectory = values.data;
const supervisorFd = Number(values['keeper-fd']);
const behaviour = existsSync(join(dataDirectory, 'stub')) ? readFileSync(join(dataDirectory, 'stub'), 'utf8') : '';

const supervisor = new Socket({ fd: supervisorFd });
const notifySupervisor = (message: object) => writeSync(supervisorFd, `${JSON.stringify(message)}\n`);
supervisor.on('error', () => process.exit(0));
supervisor.on('close', () => process.exit(0));
supervisor.resume();

process.on('SIGTERM', () => {
  if (behaviour !== 'stubborn') process.exit(0);
});

if (behaviour === 'refuses') {
  notifySupervisor({ error: { code: 'NO_SPACE', message: 'the disk is full' } });
  process.exit(1);
}
if (behaviour === 'stranger' || behaviour === 'removed') {
  const code = behaviour === 'stranger' ? 'NAME_TAKEN' : 'REMOVED';
  notifySupervisor({ error: { code, message: 'the cluster does not want it' } });
  process.exit(1);
}
if (behaviour === 'throws') throw new RangeError('a broken stub');

const { UV_THREADPOOL_SIZE: threads } = process.env;
writeFileSync(join(dataDirectory, 'arguments.json'), JSON.stringify({ ...values, threads }));
const server = createServer((socket) => socket.on('error', () => {}).resume());
const [host, port] = values.listen.split(':');
server.listen({ host, port: Number(port) }, () => {
  if (behaviour !== 'silent') notifySupervisor({ ready: values.listen, pid: process.pid });
});
