/** Finds the account at the other end of a loopback connection, in the socket tables that Linux has in /proc/net. */
import { open } from 'node:fs/promises';
import { isIPv4 } from 'node:net';
import { endianness } from 'node:os';
import { parseAddress } from '../../../protocol/platform/address.js';

/** The kernel can skip a row if other sockets close while a table is read. */
const SCANS_PER_LOOKUP_MAX = 3;
/** The kernel returns at most a page for one buffer, but goes on to the next buffer of a `readv` if one is full. */
const BUFFER_BYTES = 2048;
const BUFFERS_PER_READ = 32;
/** The start of an IPv4-mapped address in the table of IPv6 sockets. */
const MAPPED_PREFIX = formatWords(Buffer.from('00000000000000000000ffff', 'hex'));
/**
 * Matches only an established socket (state 01) that a process has open (an inode other than 0). The row of a socket
 * that its process has closed, as in TIME_WAIT, can show the user ID 0 whichever account had it.
 */
const OPEN_SOCKET_ROW = /: (\w+:\w{4} \w+:\w{4}) 01 \S+ \S+ \S+ +(\d+) +\d+ [1-9]/g;

/** Yields the rows of all socket tables, in pieces that end at the end of a row. */
export type SocketTableReader = () => AsyncIterable<string>;

interface Lookup {
  readonly endpoints: string;
  readonly resolve: (uid: number | undefined) => void;
  readonly reject: (error: unknown) => void;
  scanCount: number;
}

/** Runs one scan at a time, which serves all lookups that were waiting when it began. */
export class SocketAccounts {
  readonly #readTables: SocketTableReader;
  #waiting: Lookup[] = [];
  #isScanning = false;

  constructor(readTables: SocketTableReader = readSocketTables) {
    this.#readTables = readTables;
  }

  /**
   * Resolves with the user ID of the socket at `client` that is connected to `server`, or with undefined if no process
   * has such a socket open. Both are IP addresses with a port. Rejects if the tables cannot be read.
   */
  findUid(client: string, server: string): Promise<number | undefined> {
    return new Promise((resolve, reject) => {
      const endpoints = `${formatEndpoint(client)} ${formatEndpoint(server)}`;
      this.#waiting.push({ endpoints, resolve, reject, scanCount: 0 });
      if (!this.#isScanning) void this.#serveLookups();
    });
  }

  async #serveLookups(): Promise<void> {
    this.#isScanning = true;
    while (this.#waiting.length > 0) {
      // A lookup must not join a running scan, whose rows can be those of an earlier socket with the same ports.
      const unresolved = Map.groupBy(this.#waiting.splice(0), ({ endpoints }) => endpoints);
      try {
        await this.#scan(unresolved);
      } catch (error) {
        for (const lookup of [...unresolved.values()].flat()) lookup.reject(error);
        continue;
      }
      for (const lookup of [...unresolved.values()].flat())
        if (++lookup.scanCount < SCANS_PER_LOOKUP_MAX) this.#waiting.push(lookup);
        else lookup.resolve(undefined);
    }
    this.#isScanning = false;
  }

  async #scan(unresolved: Map<string, Lookup[]>): Promise<void> {
    for await (const rows of this.#readTables()) {
      for (const [, listed = '', uid] of rows.matchAll(OPEN_SOCKET_ROW)) {
        const endpoints = listed.startsWith(MAPPED_PREFIX) ? listed.replaceAll(MAPPED_PREFIX, '') : listed;
        for (const lookup of unresolved.get(endpoints) ?? []) lookup.resolve(Number(uid));
        unresolved.delete(endpoints);
      }
      if (unresolved.size === 0) return;
    }
  }
}

/** The kernel builds the tables on a thread of libuv's pool, and the event loop parses at most 64 KiB at a time. */
export async function* readSocketTables(paths = ['/proc/net/tcp', '/proc/net/tcp6']): AsyncGenerator<string> {
  const memory = Buffer.allocUnsafe(BUFFER_BYTES * BUFFERS_PER_READ);
  const buffers = Array.from({ length: BUFFERS_PER_READ }, (_, i) =>
    memory.subarray(i * BUFFER_BYTES, (i + 1) * BUFFER_BYTES),
  );
  for (const path of paths) {
    const file = await open(path).catch(ignoreAbsentTable);
    if (file === undefined) continue;
    try {
      for (let partialRow = ''; ;) {
        const { bytesRead } = await file.readv(buffers);
        if (bytesRead === 0) break;
        const text = partialRow + memory.toString('latin1', 0, bytesRead);
        const end = text.lastIndexOf('\n') + 1;
        partialRow = text.slice(end);
        yield text.slice(0, end);
      }
    } finally {
      await file.close();
    }
  }
}

/** A kernel without IPv6 has only one table, and a sandbox can hide both. */
function ignoreAbsentTable(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT' && error.code !== 'EACCES' && error.code !== 'EPERM') throw error;
}

/** Formats an address as the tables do: `0100007F:1BBD` for 127.0.0.1:7101 on a little-endian machine. */
function formatEndpoint(address: string): string {
  const { host, port } = parseAddress(address);
  const bytes = isIPv4(host) ? Buffer.from(host.split('.').map(Number)) : encodeIPv6(host);
  return `${formatWords(bytes)}:${port.toString(16).toUpperCase().padStart(4, '0')}`;
}

function encodeIPv6(host: string): Buffer {
  const [head = '', tail = ''] = host.split('::').map((part) =>
    part
      .split(':')
      .map((group) => group.padStart(4, '0'))
      .join(''),
  );
  return Buffer.from(head + tail.padStart(32 - head.length, '0'), 'hex');
}

/** The tables print each 32-bit word of an address in the machine's byte order. */
function formatWords(bytes: Buffer): string {
  return (endianness() === 'LE' ? bytes.swap32() : bytes).toString('hex').toUpperCase();
}
