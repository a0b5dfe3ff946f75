/** Checks the accounting of the budgets that limit the work in progress of a node or a client. */
import type { BudgetVisitor } from '../../../protocol/util/budget-visitor.js';
import { InvariantViolation } from './invariant-violation.js';

interface BudgetOwner {
  visitBudgets(visit: BudgetVisitor): void;
}

/** @throws InvariantViolation */
export function checkNoBudgetIsNegative(id: string, owner: BudgetOwner): void {
  owner.visitBudgets((name, used) => {
    if (!(used >= 0)) throw new InvariantViolation(`${id} counts ${used} ${name}`);
  });
}

/** Describes each budget that is in use. */
export function listUsedBudgets(id: string, owner: BudgetOwner): string[] {
  const used: string[] = [];
  owner.visitBudgets((name, amount) => amount !== 0 && used.push(`${id} counts ${amount} ${name}`));
  return used;
}
