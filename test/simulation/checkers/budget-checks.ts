/** Checks the accounting of the budgets that limit a node's work in progress. */
import type { Node } from '../../../node/server/node.js';
import { InvariantViolation } from './invariant-violation.js';

/** @throws InvariantViolation */
export function checkNoBudgetIsNegative(id: string, node: Node): void {
  node.visitBudgets((name, used) => {
    if (!(used >= 0)) throw new InvariantViolation(`${id} counts ${used} ${name}`);
  });
}

/** Describes each budget that is in use. */
export function listUsedBudgets(id: string, node: Node): string[] {
  const used: string[] = [];
  node.visitBudgets((name, amount) => amount !== 0 && used.push(`${id} counts ${amount} ${name}`));
  return used;
}
