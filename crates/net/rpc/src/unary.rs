//! Unary methods of a service as rows of a table.

/// Defines methods inside a service's `impl`, each by one expression for its response. `$this` and `$request` name what the rows may use:
///
/// ```text
/// unary! { self, request;
///     commit(proto::CommitRequest) -> proto::CommitResponse = commit(&self.0, request.into_inner()).await?;
/// }
/// ```
///
/// The signature is the one that `async_trait` makes, which does not look into macros.
#[macro_export]
macro_rules! unary {
    ($this:ident, $request:ident; $($method:ident($asked:ty) -> $answered:ty = $answer:expr;)*) => {$(
        fn $method<'this, 'call>(
            &'this $this,
            $request: tonic::Request<$asked>,
        ) -> futures_util::future::BoxFuture<'call, Result<tonic::Response<$answered>, tonic::Status>>
        where
            'this: 'call,
            Self: 'call,
        {
            Box::pin(async move { Ok(tonic::Response::new($answer)) })
        }
    )*};
}
