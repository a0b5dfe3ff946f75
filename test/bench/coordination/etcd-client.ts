/** Runs the loads on etcd, through etcd3 with the default settings. Only this benchmark needs that package. */
import type { EventEmitter } from 'node:events';
import { createRequire } from 'node:module';
import type { CoordinationClient } from './clients.js';

interface Watcher extends EventEmitter {
  cancel(): Promise<void>;
}

interface Campaign {
  wait(): Promise<unknown>;
  resign(): Promise<void>;
}

interface Etcd3 {
  put(key: string): { value(value: string): { exec(): Promise<unknown> } };
  watch(): { key(key: string): { create(): Promise<Watcher> } };
  election(name: string): { campaign(value: string): Campaign };
  close(): void;
}

const require = createRequire(import.meta.url);

/** @throws Error if etcd3 is not installed */
export function readEtcd3Version(): string {
  try {
    // biome-ignore lint/correctness/noUndeclaredDependencies: the user installs etcd3 only to run this benchmark
    return (require('etcd3/package.json') as { version: string }).version;
  } catch (cause) {
    throw new Error('cannot load the etcd client: install it with `npm install --no-save etcd3@1.1.2`', { cause });
  }
}

export function connectEtcd(addresses: readonly string[]): CoordinationClient {
  // biome-ignore lint/correctness/noUndeclaredDependencies: the user installs etcd3 only to run this benchmark
  const library = require('etcd3') as { Etcd3: new (options: { hosts: string[] }) => Etcd3 };
  const client = new library.Etcd3({ hosts: addresses.map((address) => `http://${address}`) });
  const watchers: Watcher[] = [];
  let campaign: Campaign | undefined;
  return {
    write: (key, value) => client.put(key).value(value).exec(),
    async watch(key, onValue) {
      const watcher = await client.watch().key(key).create();
      watchers.push(watcher.on('put', ({ value }: { value: Buffer }) => onValue(value.toString())));
    },
    campaign(election) {
      campaign = client.election(election).campaign('candidate');
      return campaign.wait();
    },
    async close() {
      await campaign?.resign();
      await Promise.all(watchers.map((watcher) => watcher.cancel()));
      client.close();
    },
  };
}
