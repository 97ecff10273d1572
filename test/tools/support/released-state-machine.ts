import type { BrokerStateMachine, StateMachineOptions } from '../../../src/broker/state/state-machine.ts';
import { releasedModule } from './released-module.ts';

const released = await releasedModule<{ BrokerStateMachine: typeof BrokerStateMachine }>('broker/state-machine.js');

/**
 * The state machine of the first release. The tables that have other names there are also given today's, so one test
 * can drive both.
 */
export class ReleasedStateMachine extends released.BrokerStateMachine {
  constructor(options: StateMachineOptions) {
    super(options);
    const { carried, kept } = this as unknown as { readonly carried: { readonly room: number }; readonly kept: object };
    Object.defineProperty(carried, 'capacity', { get: () => carried.room });
    Object.assign(this, { relocated: carried, retained: kept });
  }
}
