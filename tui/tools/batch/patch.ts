/** Removes the invalid parts of a batch file, so that the rest can be compiled and its errors reported too. */
import type * as z from 'zod';
import { BATCH_FORMAT_VERSION, batchSchema, type RawBatch } from './schema.js';

/** `hasDroppedParts` is true if a step or a key that other parts depend on, such as `vars`, was removed. */
export interface PatchedBatch {
  readonly raw: RawBatch;
  readonly hasDroppedParts: boolean;
}

/** Patching takes several rounds, because removing one error can reveal another. */
const PATCH_ROUNDS_MAX = 8;

const DEFINING_KEYS: readonly unknown[] = ['vars', 'capture', 'count', 'temp'];

/** Patches `value` in place until it passes the schema. Returns null if it is beyond repair. */
export function patchSchemaErrors(value: unknown, issues: readonly z.core.$ZodIssue[]): PatchedBatch | null {
  let remaining = issues;
  let hasDroppedParts = false;
  for (let round = 0; round < PATCH_ROUNDS_MAX; round++) {
    for (const issue of remaining) {
      const outcome = patchSchemaIssue(value, issue);
      if (outcome === 'hopeless') return null;
      if (outcome === 'step' || DEFINING_KEYS.includes(issue.path.at(-1))) hasDroppedParts = true;
    }
    const result = batchSchema.safeParse(value);
    if (result.success) return { raw: result.data, hasDroppedParts };
    remaining = result.error.issues;
  }
  return null;
}

type AnyObject = Record<PropertyKey, unknown>;

function patchSchemaIssue(root: unknown, issue: z.core.$ZodIssue): 'part' | 'step' | 'hopeless' {
  const { path } = issue;
  if (issue.code === 'unrecognized_keys') {
    const parent = getObjectAt(root, path);
    for (const key of issue.keys) if (parent) delete parent[key];
    return 'part';
  }
  const last = path.at(-1);
  const parent = getObjectAt(root, path.slice(0, -1));
  if (last === undefined || parent === null) return 'hopeless';
  if (last === 'version') parent[last] = BATCH_FORMAT_VERSION;
  else if (path.includes('capture') && last !== 'capture') parent[last] = 'result';
  else if (Array.isArray(parent) && isStepListKey(path.at(-2))) {
    parent[Number(last)] = 'help';
    return 'step';
  } else if (isStepListKey(last)) {
    parent[last] = ['help'];
    return 'step';
  } else if (Array.isArray(parent) || last === 'name' || last === 'clients') return 'hopeless';
  else if (last === 'run' || last === 'barrier' || last === 'sleep' || last === 'vanish')
    return replaceStepWithNoOp(root, path.slice(0, -1));
  else if (last in parent) delete parent[last];
  else return replaceStepWithNoOp(root, path.slice(0, -1));
  return 'part';
}

function replaceStepWithNoOp(root: unknown, path: readonly PropertyKey[]): 'step' | 'hopeless' {
  const parent = getObjectAt(root, path.slice(0, -1));
  if (!Array.isArray(parent) || !isStepListKey(path.at(-2))) return 'hopeless';
  parent[Number(path.at(-1))] = 'help';
  return 'step';
}

function isStepListKey(key: PropertyKey | undefined): boolean {
  return key === 'steps' || key === 'finally' || key === 'do';
}

function getObjectAt(root: unknown, path: readonly PropertyKey[]): AnyObject | null {
  let value: unknown = root;
  for (const segment of path) value = value instanceof Object ? (value as AnyObject)[segment] : undefined;
  return value instanceof Object ? (value as AnyObject) : null;
}
