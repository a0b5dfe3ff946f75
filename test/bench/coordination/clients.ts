/** The interface through which a load uses either Concord or etcd, so that both run the same load code. */
import { connectConcord } from './concord-client.js';
import { connectEtcd } from './etcd-client.js';

export interface CoordinationClient {
  write(key: string, value: string): Promise<unknown>;
  /** Resolves when the watch is established. The watch ends with the client. */
  watch(key: string, onValue: (value: string) => void): Promise<void>;
  /** Resolves when this client leads. */
  campaign(election: string): Promise<unknown>;
  /** Resigns if the client leads, and disconnects. */
  close(): Promise<void>;
}

export const SYSTEMS = ['Concord', 'etcd'] as const;
export type System = (typeof SYSTEMS)[number];

export interface Target {
  readonly system: System;
  readonly addresses: readonly string[];
}

export async function connectClient({ system, addresses }: Target): Promise<CoordinationClient> {
  return system === 'Concord' ? await connectConcord(addresses) : connectEtcd(addresses);
}
