/** Compiles a parsed batch file: resolves names, reads quantities, validates commands and records every error. */

import { dirname, resolve } from 'node:path';
import { LIMITS } from '../../../protocol/limits.js';
import { isAddress } from '../../../protocol/platform/address.js';
import { didYouMean, findClosestName } from '../../../protocol/util/closest-name.js';
import { splitList } from '../../../protocol/util/comma-list.js';
import { pickSettings } from '../../syntax/settings-schema.js';
import {
  type BarrierStep,
  type Batch,
  type BatchClient,
  type BatchStep,
  type BatchTarget,
  DEFAULT_DRILL_SETTINGS,
  type DrillSettings,
  flattenSteps,
} from './batch.js';
import { compileApps } from './compile-apps.js';
import { compileSteps } from './compile-steps.js';
import { BATCH_LIMITS } from './limits.js';
import { DEFAULT_CLIENT_NAME, formatStepLimitError } from './plain-batch.js';
import { BUILT_IN_VARIABLES, QuantityReader } from './quantities.js';
import type { RawBatch, RawClient } from './schema.js';
import type { BatchErrors, BatchSource, ValuePath } from './source.js';

export interface CompileContext {
  readonly file: string;
  readonly defaultName: string;
  readonly source: BatchSource;
  readonly overrides: ReadonlyMap<string, unknown>;
  readonly errors: BatchErrors;
  /** True if invalid parts were removed from the batch, so that a name can lack its definition without a mistake. */
  readonly hasDroppedParts: boolean;
}

/** The returned batch must be run only if no errors were recorded. */
export function compileBatch(raw: RawBatch, context: CompileContext): Batch {
  const quantities = new QuantityReader(compileVariables(raw, context), context);
  const clients = compileClients(raw, quantities, context);
  checkBatchLimits(clients, context);
  if (!context.hasDroppedParts && !quantities.hasInvalidCount) checkBarriers(clients, context.errors);
  const { file } = context;
  const drill = compileDrillSettings(raw, quantities);
  return {
    file,
    name: raw.name ?? context.defaultName,
    target: compileTarget(raw, context),
    drill,
    clients,
    apps: compileApps(raw, clients, quantities, context),
    continueOnFailure: false,
  };
}

function compileDrillSettings({ drill }: RawBatch, quantities: QuantityReader): DrillSettings {
  const { allowedOutage_ms, cacheDurability, messageBytes } = DEFAULT_DRILL_SETTINGS;
  return {
    allowedOutage_ms:
      drill?.outage === undefined ? allowedOutage_ms : quantities.readDuration_ms(drill.outage, ['drill', 'outage']),
    cacheDurability: drill?.durability ?? cacheDurability,
    messageBytes:
      drill?.size === undefined
        ? messageBytes
        : quantities.readCount(drill.size, ['drill', 'size'], BATCH_LIMITS.drill_message_bytes_max),
  };
}

function compileVariables(raw: RawBatch, context: CompileContext): ReadonlyMap<string, unknown> {
  const { file, source, overrides, errors } = context;
  // `folder` is not a reserved name: a batch can override it in `vars`.
  const variables = new Map<string, unknown>([['folder', dirname(resolve(file))]]);
  for (const [name, value] of raw.vars ?? []) variables.set(name, compileConstant(value, ['vars', name], context));
  for (const name of variables.keys())
    if (BUILT_IN_VARIABLES.includes(name))
      errors.add(source.locateKey(['vars', name]), `${name} is a built-in variable: use another name`);
  if (variables.size > BATCH_LIMITS.variables_max)
    errors.add(source.locateKey(['vars']), `a batch can have at most ${BATCH_LIMITS.variables_max} variables`);
  for (const [name, value] of overrides) {
    if (!variables.has(name)) {
      const advice = didYouMean(name, [...variables.keys()]);
      errors.add(source.locateKey(['vars']), `--set ${name}: this variable is not defined in \`vars\`${advice}`);
    }
    variables.set(name, value);
  }
  return variables;
}

/** Refuses a variable anywhere in a value of `vars`, and resolves the escape for a literal `${`. */
function compileConstant(value: unknown, path: ValuePath, context: CompileContext): unknown {
  if (Array.isArray(value)) return value.map((item, i) => compileConstant(item, [...path, i], context));
  if (typeof value === 'string') {
    const position = value.search(/(?<!\$)\$\{/);
    if (position !== -1) context.errors.add(context.source.locateInString(path, position), NESTED_VARIABLE_MESSAGE);
    return value.replace(/\$(?=\$\{)/g, '');
  }
  if (!(value instanceof Object) || Object.getPrototypeOf(value) !== Object.prototype) return value;
  const compileEntry = ([key, child]: [string, unknown]) =>
    [key, child].map((part) => compileConstant(part, [...path, key], context));
  return Object.fromEntries(Object.entries(value).map(compileEntry));
}

const NESTED_VARIABLE_MESSAGE = `a value in \`vars\` cannot use a variable: use it in the step instead, or write $\${ for a literal \${`;

function compileTarget(raw: RawBatch, { source, errors, hasDroppedParts }: CompileContext): BatchTarget {
  const { connect, temp, faults } = raw;
  if (faults !== undefined && (temp === undefined || temp === false) && !hasDroppedParts)
    errors.add(source.locateKey(['faults']), '`faults` applies only to a temporary cluster: add `temp: true`');
  if (connect === undefined) {
    if (temp === undefined || temp === false) return { kind: 'local' };
    const { nodes, ...fields } = temp === true ? { nodes: 3 } : temp;
    const settings = pickSettings(fields);
    return { kind: 'temp', nodes, ...(Object.keys(settings).length > 0 && { settings }), ...(faults && { faults }) };
  }
  if (temp !== undefined) errors.add(source.locateKey(['temp']), 'a batch can set `temp` or `connect`, but not both');
  const addresses = typeof connect === 'string' ? splitList(connect) : connect;
  addresses.forEach((address, i) => {
    const path = typeof connect === 'string' ? ['connect'] : ['connect', i];
    if (!isAddress(address))
      errors.add(source.locate(path), `invalid address ${JSON.stringify(address)}: expected host:port`);
  });
  return { kind: 'connect', addresses };
}

/** A client as written in the batch file, with its path there and the names of its copies. */
interface DeclaredClient {
  readonly raw: RawClient;
  readonly path: ValuePath;
  readonly names: readonly string[];
}

function compileClients(raw: RawBatch, quantities: QuantityReader, context: CompileContext): BatchClient[] {
  const declared = listDeclaredClients(raw, quantities, context);
  const clientNames = declared.flatMap((client) => client.names);
  const { source, errors } = context;
  declared.forEach((client, i) => {
    const duplicate = client.names.find((name) => declared.slice(0, i).some(({ names }) => names.includes(name)));
    if (duplicate !== undefined)
      errors.add(source.locate([...client.path, 'name']), `duplicate client name ${duplicate}: rename one of the two`);
  });
  return declared.flatMap((client) => {
    const compiled = compileSteps(client.raw, client.path, {
      ...context,
      quantities,
      clientNames,
      clientName: client.names[0] ?? '',
    });
    const ttl_ms = compileTtl(client, quantities, context);
    return client.names.map((name, i) => ({
      name,
      variables: new Map<string, unknown>([...quantities.variables, ['client', name], ['index', i + 1]]),
      ttl_ms,
      ...compiled,
    }));
  });
}

function compileTtl(
  { raw, path }: DeclaredClient,
  quantities: QuantityReader,
  { source, errors }: CompileContext,
): number | null {
  if (raw.ttl === undefined) return null;
  const ttlPath = [...path, 'ttl'];
  const { ttl_ms_min, ttl_ms_max } = LIMITS;
  const ttl_ms = quantities.readDuration_ms(raw.ttl, ttlPath, ttl_ms_min);
  if (ttl_ms < ttl_ms_min || ttl_ms > ttl_ms_max)
    errors.add(source.locate(ttlPath), `the session TTL must be between ${ttl_ms_min} and ${ttl_ms_max} ms`);
  return ttl_ms;
}

function listDeclaredClients(
  raw: RawBatch,
  quantities: QuantityReader,
  { source, errors }: CompileContext,
): DeclaredClient[] {
  const { clients, steps, finally: finalSteps } = raw;
  if (clients === undefined) {
    if (steps === undefined)
      errors.add(source.locateOffset(0), 'the batch has no steps: add `steps`, or `clients` with steps');
    const only = { name: DEFAULT_CLIENT_NAME, steps, ...(finalSteps === undefined ? {} : { finally: finalSteps }) };
    return [{ raw: only, path: [], names: [DEFAULT_CLIENT_NAME] }];
  }
  for (const key of ['steps', 'finally'] as const)
    if (raw[key] !== undefined)
      errors.add(source.locateKey([key]), `\`${key}\` must be inside a client if the batch has \`clients\``);
  return clients.map((client, i) => {
    const path = ['clients', i];
    if (client.count === undefined) return { raw: client, path, names: [client.name] };
    const count = quantities.readCount(client.count, [...path, 'count'], BATCH_LIMITS.clients_max);
    return { raw: client, path, names: Array.from({ length: count }, (_, copy) => `${client.name}-${copy + 1}`) };
  });
}

function checkBatchLimits(clients: readonly BatchClient[], { source, errors }: CompileContext): void {
  const { clients_max, steps_max, runs_max } = BATCH_LIMITS;
  if (clients.length > clients_max)
    errors.add(source.locateKey(['clients']), `a batch can have at most ${clients_max} clients, got ${clients.length}`);
  const leaves = new Set(clients.flatMap((client) => flattenSteps([...client.steps, ...client.finally])));
  if (leaves.size > steps_max) errors.add(source.locateOffset(0), formatStepLimitError());
  const runs = clients.reduce((sum, client) => sum + countStepRuns([...client.steps, ...client.finally]), 0);
  if (runs > runs_max)
    errors.add(
      source.locateOffset(0),
      `the batch would run ${runs} commands across all repeats and clients; the maximum is ${runs_max}`,
    );
}

function countStepRuns(steps: readonly BatchStep[]): number {
  return steps.reduce((sum, step) => {
    const times = 'repeat' in step ? (step.repeat?.times ?? 1) : 1;
    return sum + times * (step.kind === 'do' ? countStepRuns(step.steps) : 1);
  }, 0);
}

/** Reports barriers that only one client uses. They would never block, so the name is probably misspelled. */
function checkBarriers(clients: readonly BatchClient[], errors: BatchErrors): void {
  const usages = new Map<string, { readonly barrier: BarrierStep; readonly clients: Set<string> }>();
  for (const client of clients) {
    for (const leaf of flattenSteps(client.steps)) {
      if (leaf.kind !== 'barrier') continue;
      const usage = usages.get(leaf.name) ?? { barrier: leaf, clients: new Set<string>() };
      usages.set(leaf.name, usage);
      usage.clients.add(client.name);
    }
  }
  const lonely = [...usages.values()].filter((usage) => usage.clients.size === 1).map(({ barrier }) => barrier);
  const explained = new Set<string>();
  // A typo in one of two uses leaves two such barriers. The later one is reported, with the line of the earlier one.
  for (const { name, location } of lonely.toReversed()) {
    if (explained.has(name)) continue;
    const meant = findClosestName(
      name,
      [...usages.keys()].filter((other) => other !== name),
    );
    const partner = lonely.find((other) => other.name === meant);
    if (partner !== undefined) explained.add(partner.name);
    const advice =
      meant === undefined ? '' : `; did you mean ${meant}${partner ? `, as in line ${partner.location.line}` : ''}?`;
    errors.add(location, `barrier ${name} is used by only one client, but needs at least two${advice}`);
  }
}
