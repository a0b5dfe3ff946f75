/** The file format of the golden replay's fixtures. Released fixtures never change, so it can only be extended. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib';
import type { TableHashes } from '../../node/state-machine/digest.js';
import type { Row } from '../differential/row-store.js';
import { projectRoot } from '../mutations/project-files.js';
import type { LimitValuesByName } from './limits.js';

/** One input of a state machine. `time` is the cluster time in ms. */
export type Step =
  | {
      readonly kind: 'entry';
      readonly bytes: Buffer;
      readonly index: number;
      readonly term: number;
      readonly time: number;
      readonly version: number;
    }
  | {
      readonly kind: 'read';
      readonly operation: number;
      readonly name: string;
      readonly bytes: Buffer;
      readonly time: number;
    }
  /** Replaces the state with the rows of a restored backup. */
  | { readonly kind: 'restore'; readonly rows: readonly Row[]; readonly time: number };

/** The inputs of one Raft group's state machine, which starts empty. */
export interface Run {
  readonly name: string;
  readonly group: string;
  /** The limits that differ from the fixture's `defaultLimits`. */
  readonly limits: LimitValuesByName;
  readonly steps: readonly Step[];
}

export interface RunHashes {
  /** The hash of the responses to each step. */
  readonly responses: readonly string[];
  /** The hashes of the non-empty tables, each time after `stepCount` steps. The last item has the final rows. */
  readonly tables: readonly { readonly stepCount: number; readonly hashes: TableHashes }[];
}

export interface RecordedRun extends Run {
  readonly expected: RunHashes;
}

export interface RecordedOperation {
  readonly name: string;
  readonly number: number;
  /** The log entry version that introduced the operation. */
  readonly since: number;
}

export interface Fixture {
  /** The rules versions that the release supports. */
  readonly rulesVersions: readonly number[];
  readonly operations: readonly RecordedOperation[];
  readonly defaultLimits: LimitValuesByName;
  /** The runs that execute the most code per step come first. */
  readonly runs: readonly RecordedRun[];
  /** The number of leading runs that `npm test` replays. */
  readonly quickRunCount: number;
}

const DIRECTORY = join(projectRoot(), 'test/golden/replay');
const EXTENSION = '.json.br';
const DIRECTED = 'directed';

/** `name` is the version of a release, or the name of a directed fixture. */
export function fixturePathOf(name: string): string {
  return join(DIRECTORY, name + EXTENSION);
}

export function directedFixtureOf({ release, name }: { readonly release: string; readonly name: string }): string {
  return `${DIRECTED}/${release}-${name}`;
}

export function listDirectedFixtures(): string[] {
  return listFixturesIn(join(DIRECTORY, DIRECTED)).map((name) => `${DIRECTED}/${name}`);
}

/** Returns the versions of the releases that have a fixture, oldest first. */
export function listRecordedReleases(): string[] {
  return listFixturesIn(DIRECTORY);
}

function listFixturesIn(directory: string): string[] {
  return readdirSync(directory)
    .filter((name) => name.endsWith(EXTENSION))
    .map((name) => basename(name, EXTENSION))
    .sort((a, b) => a.localeCompare(b, 'en', { numeric: true }));
}

/** The fixture is JSON, so that reading it does not depend on the codec under test. Binary values are hex strings. */
export function readFixture(name: string): Fixture {
  const stored: StoredFixture = JSON.parse(brotliDecompressSync(readFileSync(fixturePathOf(name))).toString());
  return { ...stored, runs: stored.runs.map((run) => ({ ...run, steps: run.steps.map(unpackStep) })) };
}

/** @throws if the fixture exists */
export function writeFixture(name: string, fixture: Fixture): void {
  const stored: StoredFixture = {
    ...fixture,
    runs: fixture.runs.map((run) => ({ ...run, steps: run.steps.map(packStep) })),
  };
  const params = { [constants.BROTLI_PARAM_QUALITY]: 9, [constants.BROTLI_PARAM_LGWIN]: 24 };
  writeFileSync(fixturePathOf(name), brotliCompressSync(JSON.stringify(stored), { params }), { flag: 'wx' });
}

type StoredStep =
  | readonly [kind: 'entry', time: number, hex: string, index: number, term: number, version: number]
  | readonly [kind: 'read', time: number, hex: string, operation: number, name: string]
  | readonly [kind: 'restore', time: number, rows: readonly (readonly [key: string, value: string])[]];

interface StoredFixture extends Omit<Fixture, 'runs'> {
  readonly runs: readonly (Omit<RecordedRun, 'steps'> & { readonly steps: readonly StoredStep[] })[];
}

function packStep(step: Step): StoredStep {
  switch (step.kind) {
    case 'entry':
      return [step.kind, step.time, step.bytes.toString('hex'), step.index, step.term, step.version];
    case 'read':
      return [step.kind, step.time, step.bytes.toString('hex'), step.operation, step.name];
    case 'restore':
      return [step.kind, step.time, step.rows.map(([key, value]) => [key.toString('hex'), value.toString('hex')])];
  }
}

function unpackStep(stored: StoredStep): Step {
  switch (stored[0]) {
    case 'entry': {
      const [kind, time, hex, index, term, version] = stored;
      return { kind, time, bytes: Buffer.from(hex, 'hex'), index, term, version };
    }
    case 'read': {
      const [kind, time, hex, operation, name] = stored;
      return { kind, time, bytes: Buffer.from(hex, 'hex'), operation, name };
    }
    case 'restore': {
      const [kind, time, rows] = stored;
      return { kind, time, rows: rows.map(([key, value]) => [Buffer.from(key, 'hex'), Buffer.from(value, 'hex')]) };
    }
  }
}
