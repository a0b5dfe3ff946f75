/** Stores what the leaders of a release can log, and compares this build with that record. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { projectRoot } from '../mutations/project-files.js';
import { LABEL_MARK } from './field-forms.js';
import type { Fact } from './log-schema.js';

export interface ReleasedSchema {
  /** The newest log entry version of the release. */
  readonly version: number;
  readonly lines: readonly string[];
}

const DIRECTORY = join(projectRoot(), 'test/released');
const SUFFIX = '.operations';
const HEADER = 'Never edit this record: see README.md. Entry version: ';

export const schemaPathOf = (release: string) => join(DIRECTORY, release + SUFFIX);

export function listReleasedSchemas(): string[] {
  return readdirSync(DIRECTORY).flatMap((name) => (name.endsWith(SUFFIX) ? [basename(name, SUFFIX)] : []));
}

export function readSchema(release: string): ReleasedSchema {
  const [header = '', ...lines] = readFileSync(schemaPathOf(release), 'utf8').trimEnd().split(/\r?\n/);
  return { version: Number(header.slice(HEADER.length)), lines };
}

export function unreleasedEntryVersion(): number {
  return Math.max(...listReleasedSchemas().map((release) => readSchema(release).version)) + 1;
}

export function writeSchema(release: string, { version, lines }: ReleasedSchema): void {
  writeFileSync(schemaPathOf(release), [HEADER + version, ...lines, ''].join('\n'), { flag: 'wx' });
}

/** Returns what a leader can log while a member supports only the entry version `version`. */
export function schemaAt(version: number, facts: readonly Fact[]): ReleasedSchema {
  return {
    version,
    lines: facts.filter(({ since }) => since <= version).map(({ since, text }) => `v${since} ${text}`),
  };
}

/** Returns the removed lines with `-` and the added lines with `+`. */
export function findChanges(released: ReleasedSchema, facts: readonly Fact[]): string[] {
  const before = new Set(released.lines);
  const after = new Set(
    schemaAt(released.version, facts).lines.map((line) => {
      // Converting a plain tuple to `params()` only names its positions.
      const [unlabelled = ''] = line.split(LABEL_MARK);
      return !before.has(line) && before.has(unlabelled) ? unlabelled : line;
    }),
  );
  return [
    ...[...before].filter((line) => !after.has(line)).map((line) => `- ${line}`),
    ...[...after].filter((line) => !before.has(line)).map((line) => `+ ${line}`),
  ];
}
