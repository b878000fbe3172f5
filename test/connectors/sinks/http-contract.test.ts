import { destinationContract } from '../../contract/destination-contract.ts'
import { startHttpDestinations } from './http-destinations.ts'

destinationContract('HTTP sink', startHttpDestinations)
