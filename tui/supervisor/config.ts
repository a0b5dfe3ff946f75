/** Parses the YAML configuration of a local cluster, and reports an error with its line and field. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import * as yaml from 'yaml';
import * as z from 'zod';
import type { NumericSettings } from '../../protocol/config/numeric-settings.js';
import { findStrayPathText } from '../../protocol/config/setting-text.js';
import { type FileMistake, findVersionMismatch, YamlFile } from '../../protocol/config/yaml-file.js';
import { ConcordError } from '../../protocol/errors.js';
import { describeSystemError } from '../../protocol/platform/system-error.js';
import { ZONE_PATTERN, ZONE_RULE } from '../../protocol/schema/primitives/replication.js';
import { didYouMean } from '../../protocol/util/closest-name.js';
import { decodeText, TextDecodingError } from '../../protocol/util/text-decoding.js';
import { NAME_PATTERN, NAME_RULE_TEXT } from '../syntax/names.js';
import {
  checkSettingConflicts,
  integerSchema,
  pickSettings,
  quantitySchema,
  SETTING_FIELDS,
} from '../syntax/settings-schema.js';
import { textSchema } from '../syntax/text-schema.js';
import { LOCAL_NODES_MAX, type NodeAddress } from './types.js';

const CONFIG_FORMAT_VERSION = 1;

const CONFIG_LENGTH_MAX = 65_536;

export interface LocalClusterConfig {
  readonly cluster: string;
  /** Absolute path of the cluster's data directory. */
  readonly data: string;
  readonly nodes: readonly NodeAddress[];
  /** Time until a stopping node is killed: 100 to 20,000 ms, because callers wait only 30 s for the supervisor. */
  readonly stop_grace_ms: number;
  /** Each node serves HTTP on its own port plus this offset; null disables HTTP. */
  readonly http_offset: number | null;
  /** Settings that are passed to every node. */
  readonly settings: NumericSettings;
  /** The zone of each node that has one, by node name. It can include nodes that `add` starts later. */
  readonly zones?: Readonly<Record<string, string>>;
}

const NAME_ERROR = `expected a name: ${NAME_RULE_TEXT}`;
const ZONE_ERROR = `expected a zone: ${ZONE_RULE}`;
const ADDRESS_ERROR = 'expected a loopback address with a port, such as 127.0.0.1:7101 or "[::1]:7101"';

const nameSchema = textSchema(NAME_ERROR).regex(NAME_PATTERN, { error: NAME_ERROR });
const addressSchema = z.string({ error: ADDRESS_ERROR }).refine(isLoopback, { error: ADDRESS_ERROR });

const optionsSchema = z.strictObject({
  version: z.literal(CONFIG_FORMAT_VERSION),
  cluster: nameSchema,
  data: textSchema('expected the path of a directory').min(1, { error: 'expected the path of a directory' }),
  nodes: z
    .record(nameSchema, addressSchema, { error: 'expected a line "name: address" for each node' })
    .superRefine((nodes, context) => {
      const addIssue = (path: string[], message: string) => context.addIssue({ code: 'custom', path, message });
      const count = Object.keys(nodes).length;
      if (count < 1 || count > LOCAL_NODES_MAX) addIssue([], `expected 1 to ${LOCAL_NODES_MAX} nodes, found ${count}`);
      const owners = new Map<string, string>();
      for (const [id, nodeAddress] of Object.entries(nodes)) {
        const owner = owners.get(nodeAddress);
        if (owner !== undefined) addIssue([id], `${nodeAddress} is already the address of ${owner}`);
        owners.set(nodeAddress, id);
      }
    }),
  stop_grace_ms: quantitySchema('ms', 100, 20_000).default(5000),
  http_offset: integerSchema(1, 65_534, 'expected a port offset from 1 to 65534').nullable().default(null),
  ...SETTING_FIELDS,
  zones: z
    .record(nameSchema, textSchema(ZONE_ERROR).regex(ZONE_PATTERN, { error: ZONE_ERROR }), {
      error: 'expected a line "name: zone" for each node that has a zone',
    })
    .optional(),
});
const configSchema = optionsSchema.superRefine(checkSettingConflicts);

/** @throws ConcordError BAD_CONFIG with the file, line, column and field in its details */
export function readConfig(file: string): LocalClusterConfig {
  let text: string;
  try {
    text = decodeText(readFileSync(file));
  } catch (error) {
    if (error instanceof TextDecodingError) throw configError(file, error, '', error.problem);
    throw new ConcordError('BAD_CONFIG', `cannot read ${file}: ${describeSystemError(error)}`, {
      details: { file },
    });
  }
  return parseConfig(text, file);
}

/** Like `readConfig`, but takes the file's contents. A relative data directory is resolved against `file`. */
export function parseConfig(text: string, file: string): LocalClusterConfig {
  if (text.length > CONFIG_LENGTH_MAX) {
    throw new ConcordError(
      'BAD_CONFIG',
      `${file} exceeds the maximum configuration size of ${CONFIG_LENGTH_MAX} characters`,
      {
        details: { file },
      },
    );
  }
  const { options, errors } = validateConfig(text, file);
  if (options === undefined) {
    const [mistake] = errors;
    if (mistake === undefined) throw new Error('configuration validation failed without reporting a cause');
    throw configError(file, mistake, mistake.field, mistake.message);
  }
  const { cluster, data, nodes, stop_grace_ms, http_offset, zones } = options;
  return {
    cluster,
    data: resolve(dirname(file), data),
    nodes: Object.entries(nodes).map(([id, nodeAddress]) => ({ id, address: nodeAddress })),
    stop_grace_ms,
    http_offset,
    settings: pickSettings(options),
    ...(zones && { zones }),
  };
}

/** `field` is the path of the invalid option, as in `nodes.n1`. */
type ConfigMistake = FileMistake & { readonly field: string };

const REQUIRED_EXAMPLES: Readonly<Record<string, string>> = {
  version: `${CONFIG_FORMAT_VERSION}`,
  cluster: 'local',
  data: './data',
  nodes: '{ n1: "127.0.0.1:7101" }',
};

/** Returns the options if there are no errors. */
function validateConfig(
  text: string,
  file: string,
): { readonly options?: z.infer<typeof configSchema>; readonly errors: readonly ConfigMistake[] } {
  const parsed = new YamlFile(yaml, text);
  const contents = parsed.read();
  if ('errors' in contents) return { errors: contents.errors.map((error) => ({ ...error, field: '' })) };
  const errorAt = (path: readonly PropertyKey[], message: string) => ({
    ...parsed.locateKey(path),
    field: path.join('.'),
    message,
  });
  const mismatch = findVersionMismatch(contents.value, CONFIG_FORMAT_VERSION);
  if (mismatch !== null)
    return { errors: [errorAt(['version'], `${mismatch.found} is not supported; ${mismatch.advice}`)] };
  const result = configSchema.safeParse(contents.value);
  if (result.success) {
    const { data } = result.data;
    // Release 0.2.0 took a path with stray text literally, so accept it if a cluster's data may already be there.
    const stray = existsSync(resolve(dirname(file), data)) ? null : findStrayPathText(data);
    return stray === null ? { options: result.data, errors: [] } : { errors: [errorAt(['data'], stray)] };
  }
  // A misspelled option also causes the error that the correct one is missing.
  const unknown = result.error.issues.filter(({ code }) => code === 'unrecognized_keys');
  const errors = (unknown.length > 0 ? unknown : result.error.issues).flatMap((issue): ConfigMistake[] => {
    const { code, path } = issue;
    if (code === 'unrecognized_keys')
      return issue.keys.map((key) =>
        errorAt([key], `unknown option${didYouMean(key, Object.keys(optionsSchema.shape))}`),
      );
    if (path.length === 0) return [errorAt([], 'expected options such as "version: 1"')];
    const [name] = path.map(String);
    if (!parsed.document.hasIn(path) && name !== undefined && name in REQUIRED_EXAMPLES && path.length === 1)
      return [
        errorAt(path, `this required option is missing: add a line such as \`${name}: ${REQUIRED_EXAMPLES[name]}\``),
      ];
    const [inner] = code === 'invalid_key' ? issue.issues : [];
    return [errorAt(path, inner?.message ?? issue.message)];
  });
  return { errors: errors.sort((a, b) => a.line - b.line) };
}

function configError(
  file: string,
  { line, column }: { line: number; column: number },
  field: string,
  message: string,
): ConcordError {
  const subject = field === '' ? '' : `${field}: `;
  return new ConcordError('BAD_CONFIG', `${file}, line ${line}, column ${column}: ${subject}${message}`, {
    details: { file, line, column, field },
  });
}

function isLoopback(text: string): boolean {
  const parts = /^(?:127\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})|\[::1\]):(\d{1,5})$/.exec(text);
  if (parts === null) return false;
  const [a, b, c, port] = parts.slice(1).map((part) => Number(part ?? 0));
  return (
    [a, b, c].every((byte) => byte !== undefined && byte <= 255) && port !== undefined && port >= 1 && port <= 65_535
  );
}
