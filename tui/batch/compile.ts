/** A batch as it is written into one that can be run: names resolved, quantities read, every command parsed, every mistake noted. */
import { dirname, resolve } from 'node:path';
import { isAddress } from '../../protocol/address.js';
import { LIMITS } from '../../protocol/limits.js';
import {
  type BarrierStep,
  type Batch,
  type Client,
  DRILL_TERMS,
  type DrillTerms,
  leavesOf,
  type Step,
  type Target,
} from './batch.js';
import { compileSteps } from './compile-steps.js';
import { BATCH_LIMITS } from './limits.js';
import { ONLY_CLIENT, tooManySteps } from './lines-batch.js';
import { GIVEN_NAMES, Quantities } from './quantities.js';
import type { RawBatch, RawClient } from './schema.js';
import type { Mistakes, Path, Source } from './source.js';
import { didYouMean } from './source.js';

/** Where the batch comes from, and what is told besides. */
export interface Origin {
  readonly file: string;
  /** Its name when it says none. */
  readonly name: string;
  readonly source: Source;
  readonly set: ReadonlyMap<string, unknown>;
  readonly mistakes: Mistakes;
  /** Steps were left out that are wrong in their shape: what they captured is not known. */
  readonly lacksSteps: boolean;
}

/** The batch; to be run only when no mistakes were noted. */
export function compile(raw: RawBatch, origin: Origin): Batch {
  const reader = new Quantities(variablesOf(raw, origin), origin.source, origin.mistakes);
  const clients = clientsOf(raw, reader, origin);
  checkSize(clients, origin);
  checkBarriers(clients, origin.mistakes);
  const { file } = origin;
  const drill = drillTermsOf(raw, reader);
  return { file, name: raw.name ?? origin.name, target: targetOf(raw, origin), drill, clients, goesOn: false };
}

function drillTermsOf({ drill }: RawBatch, reader: Quantities): DrillTerms {
  const { outage_ms, durability, size } = DRILL_TERMS;
  return {
    outage_ms: drill?.outage === undefined ? outage_ms : reader.duration(drill.outage, ['drill', 'outage']),
    durability: drill?.durability ?? durability,
    size:
      drill?.size === undefined ? size : reader.count(drill.size, ['drill', 'size'], BATCH_LIMITS.message_bytes_max),
  };
}

function variablesOf(raw: RawBatch, { file, source, set, mistakes }: Origin): ReadonlyMap<string, unknown> {
  // Not a name that is taken: batches may have one of their own.
  const variables = new Map<string, unknown>([['folder', dirname(resolve(file))], ...(raw.vars ?? [])]);
  for (const name of variables.keys())
    if (GIVEN_NAMES.includes(name))
      mistakes.add(source.ofKey(['vars', name]), `${name} is a built-in variable: use another name`);
  if (variables.size > BATCH_LIMITS.variables_max)
    mistakes.add(source.ofKey(['vars']), `a batch can have at most ${BATCH_LIMITS.variables_max} variables`);
  for (const [name, value] of set) {
    if (!variables.has(name)) {
      const advice = didYouMean(name, [...variables.keys()]);
      mistakes.add(source.ofKey(['vars']), `--set ${name}: this variable is not defined in \`vars\`${advice}`);
    }
    variables.set(name, value);
  }
  return variables;
}

function targetOf(raw: RawBatch, { source, mistakes }: Origin): Target {
  const { connect, temp, faults } = raw;
  if (faults !== undefined && (temp === undefined || temp === false))
    mistakes.add(source.ofKey(['faults']), '`faults` applies only to a temporary cluster: add `temp: true`');
  if (connect === undefined) {
    if (temp === undefined || temp === false) return { kind: 'local' };
    return { kind: 'temp', nodes: temp === true ? 3 : temp.nodes, ...(faults === undefined ? {} : { faults }) };
  }
  if (temp !== undefined) mistakes.add(source.ofKey(['temp']), 'a batch can set `temp` or `connect`, but not both');
  const addresses = typeof connect === 'string' ? connect.split(',').map((one) => one.trim()) : connect;
  addresses.forEach((address, i) => {
    const path = typeof connect === 'string' ? ['connect'] : ['connect', i];
    if (!isAddress(address))
      mistakes.add(source.of(path), `invalid address ${JSON.stringify(address)}: expected host:port`);
  });
  return { kind: 'connect', addresses };
}

/** A client as it is written, with its place. */
interface Written {
  readonly raw: RawClient;
  readonly path: Path;
  readonly names: readonly string[];
}

function clientsOf(raw: RawBatch, reader: Quantities, origin: Origin): Client[] {
  const written = writtenClients(raw, reader, origin);
  const names = written.flatMap((one) => one.names);
  const { source, mistakes } = origin;
  written.forEach((one) => {
    const twice = one.names.find((name) => names.filter((other) => other === name).length > 1);
    if (twice !== undefined) mistakes.add(source.of([...one.path, 'name']), `duplicate client name ${twice}`);
  });
  return written.flatMap((one) => {
    const compiled = compileSteps(one.raw, one.path, { ...origin, reader, names, clientOf: one.names[0] ?? '' });
    const ttl_ms = ttlOf(one, reader, origin);
    return one.names.map((name, i) => ({
      name,
      variables: new Map<string, unknown>([...reader.variables, ['client', name], ['index', i + 1]]),
      ttl_ms,
      ...compiled,
    }));
  });
}

function ttlOf({ raw, path }: Written, reader: Quantities, { source, mistakes }: Origin): number | null {
  if (raw.ttl === undefined) return null;
  const at = [...path, 'ttl'];
  const ttl_ms = reader.duration(raw.ttl, at);
  const { ttl_ms_min, ttl_ms_max } = LIMITS;
  if (ttl_ms < ttl_ms_min || ttl_ms > ttl_ms_max)
    mistakes.add(source.of(at), `the session TTL must be between ${ttl_ms_min} and ${ttl_ms_max} ms`);
  return ttl_ms;
}

function writtenClients(raw: RawBatch, reader: Quantities, { source, mistakes }: Origin): Written[] {
  const { clients, steps, finally: last } = raw;
  if (clients === undefined) {
    if (steps === undefined) mistakes.add(source.at(0), 'the batch has no steps: add `steps`, or `clients` with steps');
    const only = { name: ONLY_CLIENT, steps, ...(last === undefined ? {} : { finally: last }) };
    return [{ raw: only, path: [], names: [ONLY_CLIENT] }];
  }
  for (const key of ['steps', 'finally'] as const)
    if (raw[key] !== undefined)
      mistakes.add(source.ofKey([key]), `\`${key}\` must be inside a client if the batch has \`clients\``);
  return clients.map((client, i) => {
    const path = ['clients', i];
    if (client.count === undefined) return { raw: client, path, names: [client.name] };
    const count = reader.count(client.count, [...path, 'count'], BATCH_LIMITS.clients_max);
    return { raw: client, path, names: Array.from({ length: count }, (_, copy) => `${client.name}-${copy + 1}`) };
  });
}

function checkSize(clients: readonly Client[], { source, mistakes }: Origin): void {
  const { clients_max, steps_max, runs_max } = BATCH_LIMITS;
  if (clients.length > clients_max)
    mistakes.add(source.ofKey(['clients']), `a batch can have at most ${clients_max} clients, got ${clients.length}`);
  const written = new Set(clients.flatMap((client) => leavesOf([...client.steps, ...client.finally])));
  if (written.size > steps_max) mistakes.add(source.at(0), tooManySteps());
  const runs = clients.reduce((sum, client) => sum + runsOf([...client.steps, ...client.finally]), 0);
  if (runs > runs_max)
    mistakes.add(
      source.at(0),
      `the batch would run ${runs} commands across all repeats and clients; the maximum is ${runs_max}`,
    );
}

function runsOf(steps: readonly Step[]): number {
  return steps.reduce((sum, step) => {
    const times = 'repeat' in step ? (step.repeat?.times ?? 1) : 1;
    return sum + times * (step.kind === 'do' ? runsOf(step.steps) : 1);
  }, 0);
}

/** A barrier that one client alone comes to waits for nobody: it was meant to be another's, too. */
function checkBarriers(clients: readonly Client[], mistakes: Mistakes): void {
  const visitors = new Map<string, { readonly barrier: BarrierStep; readonly clients: Set<string> }>();
  for (const client of clients) {
    for (const leaf of leavesOf(client.steps)) {
      if (leaf.kind !== 'barrier') continue;
      const known = visitors.get(leaf.name) ?? { barrier: leaf, clients: new Set<string>() };
      visitors.set(leaf.name, known);
      known.clients.add(client.name);
    }
  }
  const names = [...visitors.keys()];
  for (const [name, { barrier, clients: come }] of visitors) {
    if (come.size > 1) continue;
    const others = names.filter((other) => other !== name);
    const advice = didYouMean(name, others);
    mistakes.add(barrier.place, `barrier ${name} is used by only one client, but needs at least two${advice}`);
  }
}
