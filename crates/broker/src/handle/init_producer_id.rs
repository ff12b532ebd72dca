//! InitProducerId (key 22): allocates an id for an idempotent producer. For a transactional id, the
//! transaction coordinator does.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{InitProducerIdRequest, InitProducerIdRequestView, InitProducerIdResponse};
use ottla_transactions::{Request, Response};

use crate::handle::transactions;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

/// The first version that knows PRODUCER_FENCED.
const FENCED_FROM: i16 = 4;
const NO_PRODUCER_ID: i64 = -1;
const NO_PRODUCER_EPOCH: i16 = -1;

pub(crate) fn handle(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: InitProducerIdRequestView<'_> = call.view()?;
    let previous = if call.version() >= 3 {
        (request.producer_id, request.producer_epoch)
    } else {
        (NO_PRODUCER_ID, NO_PRODUCER_EPOCH)
    };
    if let Some(error) = request_error(previous) {
        return call.reply(&error_response(error));
    }
    if request.transactional_id.is_some() {
        return for_transactional_id(call, previous);
    }
    // Without a transactional id, the producer always gets a new id, whatever it had before.
    let services = call.services();
    if let Some(id) = services.producer_ids.take_cached() {
        if services.producer_ids.runs_low() {
            let services = services.clone();
            crate::event_loop::spawn(
                async move { services.producer_ids.prepare(services.controller()).await },
            );
        }
        return call.reply(&granted(id));
    }
    let (services, to) = (services.clone(), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let id = services.producer_ids.next(services.controller()).await;
        to.with(&id.map_or_else(error_response, granted))
    })))
}

/// Gets the producer id and epoch from the transaction coordinator.
fn for_transactional_id(call: &Call<'_>, previous: (i64, i16)) -> Result<Outcome, CloseReason> {
    let mut request: InitProducerIdRequest = call.owned()?;
    (request.producer_id, request.producer_epoch) = previous;
    let (version, services, to) = (call.version(), call.services().clone(), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let id = request.transactional_id.as_deref().unwrap_or_default();
        let partition = services.transaction_partition(id);
        if let Err(error) = transactions::ensure_spare_producer_id(&services, partition).await {
            return to.with(&error_response(error));
        }
        let response = services.transactions.submit_request(partition, Request::InitProducerId(request));
        let Some(Response::InitProducerId(mut body)) = response.wait().await else {
            return to.with(&error_response(ErrorCode::NotCoordinator));
        };
        body.error_code = transactions::fenced_for_version(body.error_code, version, FENCED_FROM);
        to.with(&body)
    })))
}

/// Returns an error unless the producer id and epoch are both set or both unset.
fn request_error((id, epoch): (i64, i16)) -> Option<ErrorCode> {
    let half_known = (id == NO_PRODUCER_ID) != (epoch == NO_PRODUCER_EPOCH);
    half_known.then_some(ErrorCode::InvalidRequest)
}

fn granted(producer_id: i64) -> InitProducerIdResponse {
    InitProducerIdResponse { producer_id, producer_epoch: 0, ..Default::default() }
}

fn error_response(error: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse {
        error_code: error.code(),
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_epochs_come_together() {
        assert_eq!(request_error((-1, -1)), None);
        assert_eq!(request_error((7, 2)), None);
        for bad in [request_error((7, -1)), request_error((-1, 0))] {
            assert_eq!(bad, Some(ErrorCode::InvalidRequest));
        }
    }
}
