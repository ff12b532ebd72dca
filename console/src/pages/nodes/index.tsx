// The routes of the node pages.
import type { Route } from '../../lib';
import { Nodes } from './list';
import { Node } from './node';
import { Reassignments } from './reassignments';
import './style.css';

export const routes: Route[] = [
  { path: '/nodes', render: () => <Nodes /> },
  { path: '/nodes/reassignments', render: () => <Reassignments /> },
  { path: '/nodes/:id/:tab?', render: ({ id = '', tab }) => <Node id={id} tab={tab} /> },
];
