/** The zod schema of a batch file. Rules that span several fields are checked by `compileBatch`. */
import * as z from 'zod';
import { CODES, isErrorCode } from '../../../protocol/errors.js';
import { didYouMean, findClosestName } from '../../../protocol/util/closest-name.js';
import { checkSettingConflicts, SETTING_FIELDS } from '../../syntax/settings-schema.js';
import { textSchema } from '../../syntax/text-schema.js';
import { type Expectation, isRegexLiteral, parsePattern } from './expectation.js';
import { BATCH_LIMITS } from './limits.js';
import { findFieldPathError } from './reply-fields.js';
import { VARIABLE_NAME_PATTERN } from './template.js';

export const BATCH_FORMAT_VERSION = 1;

const VARIABLE_NAME_ERROR = 'expected a variable name of letters, digits and _ that does not start with a digit';
const CLIENT_NAME_ERROR = `expected a client name of 1 to ${BATCH_LIMITS.name_length_max} letters, digits, dots, underscores or hyphens`;
const APP_NAME_ERROR = 'expected an app name of letters, digits, dots, underscores or hyphens';
const INVALID_CODE_ERROR = 'expected an error code such as NO_LEADER, or a list of error codes';
const NUMBER_ERROR = `expected a number, or a \${variable}`;
const NODES_MAX = BATCH_LIMITS.temp_nodes_max;
const TEMP_CLUSTER_ERROR = `expected true, or { nodes: N } with N from 1 to ${NODES_MAX}`;
const STEP_ERROR = 'expected a command, or a step with one of the keys run, do, barrier, sleep or vanish';
const FAULTS_ERROR = 'expected hold-writes, which makes a killed node lose its unsynced writes, as in a power failure';
const DRILL_SETTINGS_ERROR = 'expected drill settings, such as { outage: 5s, durability: memory }';
const ADDRESS_ERROR = 'expected node addresses, as host:port,host:port or as a list';

const nonEmptyString = (rule: string) => textSchema(rule).min(1, { error: rule });
const NAME_PATTERN = /^[A-Za-z0-9][A-Za-z0-9._-]*$/;
const clientNameSchema = nonEmptyString(CLIENT_NAME_ERROR)
  .regex(NAME_PATTERN, { error: CLIENT_NAME_ERROR })
  .max(BATCH_LIMITS.name_length_max, { error: CLIENT_NAME_ERROR });
const quantitySchema = (rule: string) => z.union([z.number(), z.string().min(1)], { error: rule });
const durationSchema = quantitySchema('expected a duration such as 200ms, 5s or 2m');
const countSchema = quantitySchema(`expected an integer, or a \${variable}`);

const errorCodeSchema = z.string({ error: INVALID_CODE_ERROR }).superRefine((input, context) => {
  if (isErrorCode(input)) return;
  const codes = Object.keys(CODES).map((name) => name.toLowerCase());
  const advice = didYouMean(input.toLowerCase(), codes, (name) => name.toUpperCase());
  context.addIssue({ code: 'custom', message: `unknown error code ${input}${advice}` });
});
const fieldPathSchema = z
  .string({ error: 'expected the path of a reply field, such as result.id' })
  .superRefine((path, context) => {
    const problem = findFieldPathError(path);
    if (problem !== null) context.addIssue({ code: 'custom', message: problem });
  });
const regexSchema = z
  .string({ error: 'expected a regular expression, such as /^job-/' })
  .superRefine((source, context) => {
    try {
      // Variables are substituted later, so validate the pattern with a letter in place of each.
      parsePattern(source.replace(/\$\{\w+\}/g, 'x'));
    } catch (error) {
      context.addIssue({ code: 'custom', message: (error as Error).message });
    }
  });
const numericBound = z.union([z.number(), z.string().regex(/^\$\{\w+\}$/, { error: NUMBER_ERROR })], {
  error: NUMBER_ERROR,
});

const conditionFields = {
  field: fieldPathSchema.optional(),
  equals: z.unknown().optional(),
  not: z.unknown().optional(),
  match: regexSchema.optional(),
  in: z
    .array(z.unknown(), { error: 'expected a list of values' })
    .min(1, { error: '`in` needs at least one value' })
    .optional(),
  above: numericBound.optional(),
  below: numericBound.optional(),
};

const emptyFlagSchema = z.boolean({ error: 'expected true or false' }).optional();
const MISSING_CONDITION_ERROR = '`field` needs a condition: equals, not, match, in, above, below, empty or all';
const hasCondition = (input: object) =>
  !('field' in input) || Object.keys(input).some((key) => key !== 'field' && key !== 'error');

const expectationSchema = z
  .strictObject({
    ...conditionFields,
    empty: emptyFlagSchema,
    error: z
      .union([errorCodeSchema, z.array(errorCodeSchema, { error: INVALID_CODE_ERROR }).min(1)], {
        error: INVALID_CODE_ERROR,
      })
      .optional(),
    all: z
      .array(
        z.lazy((): z.ZodType<Expectation> => expectSchema),
        { error: 'expected a list of conditions' },
      )
      .min(1, { error: '`all` needs at least one condition' })
      .optional(),
  })
  .refine(hasCondition, { error: MISSING_CONDITION_ERROR })
  // A failure that one condition of `all` expects is expected by all of them.
  .transform((input) => {
    const error = input.error ?? input.all?.find((item) => item.error !== undefined)?.error;
    return (error === undefined ? input : { ...input, error }) as Expectation;
  });

/** Schema of `expect`: a map of conditions, a `/.../` pattern, or any other value, which the result must equal. */
const expectSchema = z.unknown().transform((input, context) => {
  if (typeof input === 'string' && isRegexLiteral(input))
    return parseNested(expectationSchema, { match: input }, context);
  const isMap = input instanceof Object && !Array.isArray(input);
  return parseNested(expectationSchema, isMap ? input : { equals: input }, context);
});

const stepFields = { name: nonEmptyString('expected a name for the step').optional() };
const repeatFields = { repeat: countSchema.optional(), pace: durationSchema.optional() };

/** Schema of a map keyed by variable name, or by another `pattern`. It yields a Map, because `z.record` silently drops `__proto__`. */
function variableMap<T extends z.ZodType>(
  value: T,
  error: string,
  pattern = VARIABLE_NAME_PATTERN,
  keyError = VARIABLE_NAME_ERROR,
) {
  const toMap = (input: unknown) =>
    input instanceof Object && Object.getPrototypeOf(input) === Object.prototype
      ? new Map(Object.entries(input))
      : input;
  const name = z.string().refine((input) => pattern.test(input), { error: keyError, params: { isKey: true } });
  return z.preprocess(toMap, z.map(name, value, { error }));
}

const runStepSchema = z.strictObject({
  run: nonEmptyString('expected a command as typed at the prompt, quoted if YAML requires it'),
  expect: expectSchema.optional(),
  capture: variableMap(
    fieldPathSchema,
    'expected a map from variable names to reply fields, such as { id: result.id }',
  ).optional(),
  within: durationSchema.optional(),
  as: nonEmptyString('expected the name of a client').optional(),
  ...repeatFields,
  ...stepFields,
});

const doStepSchema = z.strictObject({
  get do() {
    return stepListSchema;
  },
  as: nonEmptyString('expected the name of a client').optional(),
  ...repeatFields,
  ...stepFields,
});

const barrierStepSchema = z.strictObject({ barrier: nonEmptyString('expected the name of a barrier'), ...stepFields });
const sleepStepSchema = z.strictObject({ sleep: durationSchema, ...stepFields });
const vanishStepSchema = z.strictObject({ vanish: nonEmptyString('expected the name of a client'), ...stepFields });

export type RawStep =
  | z.infer<typeof runStepSchema>
  | {
      do: RawStep[];
      name?: string | undefined;
      as?: string | undefined;
      repeat?: number | string | undefined;
      pace?: number | string | undefined;
    }
  | z.infer<typeof barrierStepSchema>
  | z.infer<typeof sleepStepSchema>
  | z.infer<typeof vanishStepSchema>;

const STEP_SCHEMAS = {
  run: runStepSchema,
  do: doStepSchema,
  barrier: barrierStepSchema,
  sleep: sleepStepSchema,
  vanish: vanishStepSchema,
} as const;

const stepSchema: z.ZodType<RawStep> = z.unknown().transform((input, context) => {
  if (typeof input === 'string' && input !== '') return { run: input };
  const keys = input instanceof Object && !Array.isArray(input) ? Object.keys(input) : [];
  const kinds = Object.entries(STEP_SCHEMAS)
    .filter(([name]) => keys.includes(name))
    .sort(([a], [b]) => keys.indexOf(a) - keys.indexOf(b));
  const [kind, second] = kinds;
  if (kind !== undefined && kinds.length === 1) return parseNested(kind[1] as z.ZodType<RawStep>, input, context);
  const looksUnquoted = keys.some((key) => key.includes('(') || key.includes('{'));
  const suggestion = keys
    .map((key) => findClosestName(key, Object.keys(STEP_SCHEMAS)))
    .find((name) => name !== undefined);
  const rule =
    kinds.length > 1
      ? `a step can have only one of the keys ${kinds.map(([name]) => name).join(' and ')}`
      : `${STEP_ERROR}${suggestion === undefined ? '' : `; did you mean ${suggestion}?`}`;
  context.addIssue({
    code: 'custom',
    ...(second && { path: [second[0]], params: { isKey: true } }),
    message: looksUnquoted ? `${rule}; put quotes around a command that contains ": "` : rule,
  });
  return z.NEVER;
});

const stepListSchema = z
  .array(stepSchema, { error: 'expected a list of steps' })
  .min(1, { error: 'expected at least one step' });

const nodeCountSchema = z
  .int({ error: TEMP_CLUSTER_ERROR })
  .min(1, { error: TEMP_CLUSTER_ERROR })
  .max(NODES_MAX, { error: TEMP_CLUSTER_ERROR });
const tempClusterSchema = z
  .strictObject({ nodes: nodeCountSchema.default(3), ...SETTING_FIELDS }, { error: TEMP_CLUSTER_ERROR })
  .superRefine(checkSettingConflicts);
const clientSchema = z.strictObject({
  name: clientNameSchema,
  count: countSchema.optional(),
  ttl: durationSchema.optional(),
  steps: stepListSchema.optional(),
  finally: stepListSchema.optional(),
});

const appSchema = z.strictObject(
  {
    run: nonEmptyString('expected a shell command, such as node worker.mjs'),
    count: countSchema.optional(),
    exits: z.boolean({ error: 'expected true or false' }).optional(),
    env: variableMap(
      z.union([z.string(), z.number(), z.boolean()], { error: 'expected a string, a number, true or false' }),
      'expected a map from environment variables to values, such as { PORT: 8080 }',
    ).optional(),
  },
  { error: 'expected an app, such as { run: node worker.mjs }' },
);

export const batchSchema = z.strictObject({
  version: z.literal(BATCH_FORMAT_VERSION),
  name: nonEmptyString('expected a name for the batch')
    .max(BATCH_LIMITS.name_length_max, {
      error: `the batch name can have at most ${BATCH_LIMITS.name_length_max} characters`,
    })
    .optional(),
  description: textSchema('expected a string').optional(),
  connect: z
    .union([nonEmptyString(ADDRESS_ERROR), z.array(nonEmptyString(ADDRESS_ERROR)).min(1)], { error: ADDRESS_ERROR })
    .optional(),
  // A union would replace the error of a setting with its own.
  temp: z
    .unknown()
    .transform((input, context) =>
      typeof input === 'boolean' ? input : parseNested(tempClusterSchema, input, context),
    )
    .optional(),
  faults: z.literal('hold-writes', { error: FAULTS_ERROR }).optional(),
  drill: z
    .strictObject(
      {
        outage: durationSchema.optional(),
        size: countSchema.optional(),
        durability: z.enum(['memory', 'quorum'], { error: 'expected memory or quorum' }).optional(),
      },
      { error: DRILL_SETTINGS_ERROR },
    )
    .optional(),
  vars: variableMap(z.unknown(), 'expected a map from variable names to values, such as { jobs: 5 }').optional(),
  apps: variableMap(
    appSchema,
    'expected a map from names to apps, such as { worker: { run: node worker.mjs } }',
    NAME_PATTERN,
    APP_NAME_ERROR,
  ).optional(),
  clients: z
    .array(clientSchema, { error: 'expected a list of clients' })
    .min(1, { error: 'expected at least one client' })
    .optional(),
  steps: stepListSchema.optional(),
  finally: stepListSchema.optional(),
});

/** A batch file after schema validation and before compilation. */
export type RawBatch = z.infer<typeof batchSchema>;
export type RawClient = z.infer<typeof clientSchema>;
export type RawRunStep = z.infer<typeof runStepSchema>;

/** Parses a value with a nested schema, and forwards that schema's issues to `context` with their paths. */
function parseNested<T>(schema: z.ZodType<T>, input: unknown, context: z.RefinementCtx): T {
  const result = schema.safeParse(input);
  if (result.success) return result.data;
  for (const issue of result.error.issues) context.addIssue({ ...issue } as Parameters<typeof context.addIssue>[0]);
  return z.NEVER;
}
