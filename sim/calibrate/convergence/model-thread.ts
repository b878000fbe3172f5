import './small-cluster-relays.ts'
import '../../convergence/point-thread.ts'
